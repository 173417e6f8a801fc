#include "migrate/guest/rerun/read_check.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include "common/keepalive.h"

namespace drover {
namespace {

class FileComparison {
 public:
  FileComparison(SettledProcess& process, std::uint64_t fd) : process_(process), fd_(fd) {}

  /// Reads in a row are compared together, which saves round trips.
  Result<bool> read(ByteView expected, bool has_found_end) {
    constexpr std::size_t kMostAtOnce = 1 << 20;
    unread_.append_range(expected);
    return has_found_end || unread_.size() >= kMostAtOnce ? flush(has_found_end) : true;
  }
  Result<bool> call(int number, CallArguments arguments, std::int64_t result, const Bytes& data) {
    DROVER_TRY(const bool was_same, flush());
    arguments[0] = fd_;
    DROVER_TRY(const auto answer, process_.call(number, arguments));
    return was_same && answer && answer->result == result && answer->data == data;
  }
  Result<bool> flush(bool is_at_end = false) {
    if (unread_.empty() && !is_at_end) return true;
    const Bytes expected = std::exchange(unread_, {});
    return call(SYS_read, {0, SettledProcess::kRoom, expected.size() + (is_at_end ? 1 : 0)},
                std::ssize(expected), expected);
  }

 private:
  SettledProcess& process_;
  std::uint64_t fd_;
  Bytes unread_;
};

Result<bool> compare_step(FileComparison& file, const RecordedStep& step, StoredJournal& journal) {
  const int number = step.number();
  CallArguments arguments = step.call->arguments;
  if (step.result < 0) return true;
  if (number == SYS_lseek) return file.call(number, arguments, step.result, {});
  if (!std::ranges::contains(
          std::array{SYS_read, SYS_readv, SYS_pread64, SYS_preadv, SYS_getdents64}, number))
    return true;
  DROVER_TRY(const Bytes data, output_of(step, journal));
  if (number == SYS_read || number == SYS_readv)
    return file.read(data, number == SYS_read && data.size() < arguments[2]);
  arguments[1] = SettledProcess::kRoom;
  if (number == SYS_preadv) arguments[2] = data.size();
  return file.call(number == SYS_preadv ? SYS_pread64 : number, arguments, step.result, data);
}

}  // namespace

Result<bool> ReadCheck::holds(const RecordedRun& run, SettledProcess& process,
                              StoredJournal& journal) const {
  DROVER_TRY(const auto fd, process.open(path, offset));
  if (!fd) return false;
  FileComparison file(process, static_cast<std::uint64_t>(*fd));
  bool is_same = true;
  for (auto step = steps.begin(); is_same && step != steps.end(); ++step) {
    keep_alive();
    DROVER_TRY(is_same, compare_step(file, run.steps[*step], journal));
  }
  DROVER_TRY(const bool is_rest_same,
             end ? file.call(SYS_lseek, {0, 0, SEEK_CUR}, static_cast<std::int64_t>(*end), {})
                 : file.flush());
  DROVER_CHECK(process.call(SYS_close, {static_cast<std::uint64_t>(*fd)}));
  return is_same && is_rest_same;
}

}  // namespace drover
