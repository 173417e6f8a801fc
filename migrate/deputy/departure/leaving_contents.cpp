#include "migrate/deputy/departure/leaving_contents.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/sysmacros.h>

#include <algorithm>

#include "common/clock.h"
#include "common/process/proc_status.h"

namespace drover {
namespace {

ContentTime content_clocks() { return {now_ns(CLOCK_MONOTONIC), now_ns(CLOCK_PROCESS_CPUTIME_ID)}; }

void add_time_since(const ContentTime& began, ContentTime& sum) {
  const ContentTime now = content_clocks();
  sum.elapsed_ns += now.elapsed_ns - began.elapsed_ns;
  sum.cpu_ns += now.cpu_ns - began.cpu_ns;
}

/// The process may run, and change what it has mapped: whatever is sent is checked here as it will
/// be there, and forgotten if it is not as offered.
class CheckedReader {
 public:
  explicit CheckedReader(AwayProcess& process) : process_(process) {}

  /// One content after the other, each from its start to its end.
  Status read(std::uint32_t index, std::uint64_t offset, std::span<std::byte> into) {
    HomeContents& contents = process_.contents;
    if (offset == 0) {
      settled_ = contents.open_settled(process_.pid, index);
      sent_ = Sha256();
      was_readable_ = true;
    }
    if (!(settled_ ? settled_->read(offset, into)
                   : contents.read(process_.memory, index, offset, into))) {
      std::ranges::fill(into, std::byte{0});
      was_readable_ = false;
    }
    if (!settled_) sent_.update(into);
    const Content& content = contents.all()[index];
    if (offset + into.size() < content.size) return {};
    const bool is_as_offered =
        settled_ ? was_readable_ && settled_->is_unchanged() : sent_.finish() == content.key;
    if (!is_as_offered) contents.forget(index);
    return {};
  }

 private:
  AwayProcess& process_;
  std::optional<SettledContent> settled_;
  Sha256 sent_;  // unless it is settled
  bool was_readable_ = true;
};

}  // namespace

bool LeavingContents::may_take_long() const {
  constexpr std::uint64_t kLargeCodeKilobytes = 48 << 10;
  const auto status = ProcStatus::read(process_.pid);
  if (!status || status->decimal("VmExe").value_or(0) + status->decimal("VmLib").value_or(0) <
                     kLargeCodeKilobytes)
    return false;
  const auto mark = mark_of_visit();
  return mark && !digests_.find(*mark);
}

// Nothing is offered before the hashing has caught up: a node dials its lender only once.
Status LeavingContents::send_ahead(std::vector<MemoryArea>& areas, const Look& look) {
  constexpr std::chrono::milliseconds kBrief{50};
  constexpr int kMostLooks = 6;
  for (int looks = 0;; ++looks) {
    const auto began = std::chrono::steady_clock::now();
    const auto is_current = [&] {
      return looks == kMostLooks || std::chrono::steady_clock::now() - began < kBrief;
    };
    const std::size_t known = process_.contents.all().size();
    DROVER_CHECK(take_up(areas));
    if (offered_ == process_.contents.all().size()) break;
    if (known == process_.contents.all().size() || is_current()) {
      DROVER_CHECK(send_taken_up());
      if (is_current()) break;
    }
    DROVER_TRY(areas, look());
  }
  if (const auto mark = mark_of_visit(); mark && may_take_long()) digests_.remember(*mark, {});
  return {};
}

Status LeavingContents::send_rest(const std::vector<MemoryArea>& areas) {
  DROVER_CHECK(take_up(areas));
  return send_taken_up();
}

Status LeavingContents::take_up(const std::vector<MemoryArea>& areas) {
  is_hashing_ = true;
  Status taken = [&]() -> Status {
    DROVER_CHECK(process_.watch->add(areas));
    const ContentTime began = content_clocks();
    // Where hashing takes long, the node is to hash its own files meanwhile, and not afterwards.
    const auto announce = [&](const Content& content) {
      constexpr std::int64_t kLongNs = 50'000'000;
      if (now_ns(CLOCK_MONOTONIC) - began.elapsed_ns > kLongNs) sender_.announce_content(content);
    };
    DROVER_TRY(const auto fresh,
               process_.contents.take_up(areas, process_.memory, *process_.pages, announce));
    if (!fresh.empty()) add_time_since(began, time_);
    return {};
  }();
  is_hashing_ = false;
  return taken;
}

Status LeavingContents::send_taken_up() {
  const std::vector<Content>& all = process_.contents.all();
  if (offered_ == all.size()) return {};
  const ContentTime began = content_clocks();
  CheckedReader reader(process_);
  DROVER_CHECK(sender_.offer_contents(offered_, {all.begin() + offered_, all.end()},
                                      std::bind_front(&CheckedReader::read, &reader)));
  offered_ = static_cast<std::uint32_t>(all.size());
  DROVER_CHECK(sender_.send_contents());
  add_time_since(began, time_);
  return {};
}

/// A part that no file has. Among the known digests it tells that the program has been to the node.
std::optional<FilePart> LeavingContents::mark_of_visit() const {
  struct statx program {};
  if (statx(AT_FDCWD, fmt::format("/proc/{}/exe", process_.pid).c_str(), AT_STATX_DONT_SYNC,
            STATX_INO | STATX_CTIME, &program) != 0)
    return std::nullopt;
  return FilePart{.device = makedev(program.stx_dev_major, program.stx_dev_minor),
                  .inode = program.stx_ino,
                  .file_size = -1,
                  .changed_ns = in_ns({program.stx_ctime.tv_sec, program.stx_ctime.tv_nsec}),
                  .offset = std::hash<std::string>()(node_),
                  .length = 1};
}

}  // namespace drover
