#include "remote-syscall/guest/ahead/node_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstring>
#include <span>
#include <utility>

#include "remote-syscall/guest/ahead/file_questions.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {

void NodeFiles::learn_free_numbers(const AnswerBatch& batch) {
  const auto is_untold = [](const auto& entry) { return !entry.second.told_position; };
  if (batch.free_fds.empty() || batch.fd_steps_seen != fd_steps_told_ || !closed_.empty() ||
      std::ranges::any_of(files_, is_untold)) {
    return;
  }
  free_ = {batch.free_fds.begin(), batch.free_fds.end()};
  free_known_below_ = *free_.rbegin();
}

ShortAnswer NodeFiles::open(const std::shared_ptr<HeldAnswer>& held, bool close_on_exec) {
  const Answer& answer = held->answer;
  if (held->is_taken || free_.empty()) return std::nullopt;
  File file;
  if (answer.digest && !answer.content) {
    file.cached = contents_.find(*answer.digest);
    if (!file.cached && !held->lacks_content)
      file.cached = contents_.find_own(*answer.digest, answer.lookup.path, answer.content_size);
    held->lacks_content = !file.cached;
    if (held->lacks_content) return std::nullopt;
  } else if (answer.digest && !std::exchange(held->was_stored, true)) {
    contents_.store(*answer.digest, *answer.content);
  }
  held->is_taken = true;
  file.held = held;
  std::memcpy(&file.status, answer.data.data(), sizeof file.status);
  file.close_on_exec = close_on_exec;
  const int fd = free_.extract(free_.begin()).value();
  files_.insert_or_assign(fd, std::move(file));
  return fd;
}

ShortAnswer NodeFiles::answer(const HeldCall& call) {
  const CallArguments& a = call.arguments;
  const auto found = files_.find(static_cast<int>(a[0]));
  if (found == files_.end()) return std::nullopt;
  File& file = found->second;
  if (asks_for_terminal(call)) return -ENOTTY;
  if (const auto buffer = buffer_of_fstat(call, body_.memory))
    return write_output(body_, *buffer, file.held->answer.data) ? ShortAnswer(0) : std::nullopt;
  switch (call.number) {
    case SYS_read: {
      const ShortAnswer size = read(file, a, file.position);
      file.position += size.value_or(0);
      return size;
    }
    case SYS_pread64:
      return read(file, a, static_cast<std::int64_t>(a[3]));
    case SYS_getdents64:
      return list(file, a);
    case SYS_lseek:
      return seek(file, a);
    case SYS_fcntl:
      return control(file, a);
    case SYS_close:
      close(found->first);
      return 0;
    default:
      return std::nullopt;
  }
}

ShortAnswer NodeFiles::read(const File& file, const CallArguments& a, std::int64_t position) {
  constexpr std::uint64_t kMostCount = 1 << 30;
  const Answer& answer = file.held->answer;
  const std::int64_t has = answer.content_size;
  if (!S_ISREG(file.status.st_mode) || position < 0 || position > has || a[2] > kMostCount)
    return std::nullopt;
  const auto size = std::min<std::uint64_t>(a[2], has - position);
  if (size < a[2] && has != file.status.st_size) return std::nullopt;
  if (size == 0) return 0;
  ByteView data;
  if (answer.content) {
    data = ByteView(*answer.content).subspan(position, size);
  } else {
    buffer_.resize(std::max(buffer_.size(), size));
    if (pread(file.cached.get(), buffer_.data(), size, position) != static_cast<ssize_t>(size))
      return std::nullopt;
    data = ByteView(buffer_).first(size);
  }
  OutputOrigin origin;
  if (answer.digest)
    origin = {OutputOrigin::kContent, static_cast<std::uint64_t>(position), *answer.digest};
  if (!write_output(body_, ForeignAddress(a[1]), data, origin)) return std::nullopt;
  return static_cast<std::int64_t>(size);
}

// As many whole records as fit. Each says where the one after it is (getdents(2)).
ShortAnswer NodeFiles::list(File& file, const CallArguments& a) const {
  const Answer& answer = file.held->answer;
  if (!S_ISDIR(file.status.st_mode) || !answer.content || file.told_position) return std::nullopt;
  const ByteView rest = ByteView(*answer.content).subspan(file.position);
  constexpr std::size_t kHead = offsetof(dirent64, d_name);
  std::size_t size = 0;
  std::int64_t cookie = file.cookie;
  while (size + kHead <= rest.size()) {
    dirent64 record{};
    std::memcpy(&record, rest.data() + size, kHead);
    const std::size_t end = size + record.d_reclen;
    if (record.d_reclen < kHead || end > rest.size() || record.d_off < 0) return std::nullopt;
    if (end > static_cast<std::uint32_t>(a[2])) break;
    size = end;
    cookie = record.d_off;
  }
  if (size == 0) return rest.empty() ? ShortAnswer(0) : std::nullopt;
  if (!write_output(body_, ForeignAddress(a[1]), rest.first(size))) return std::nullopt;
  file.position += static_cast<std::int64_t>(size);
  file.cookie = cookie;
  return static_cast<std::int64_t>(size);
}

// Within the file: how far beyond its end one may go, only its file system knows.
ShortAnswer NodeFiles::seek(File& file, const CallArguments& a) {
  const auto whence = static_cast<std::uint32_t>(a[2]);
  if (!S_ISREG(file.status.st_mode) || whence > SEEK_END) return std::nullopt;
  const std::int64_t from = whence == SEEK_SET   ? 0
                            : whence == SEEK_CUR ? file.position
                                                 : file.status.st_size;
  const auto to = static_cast<std::int64_t>(static_cast<std::uint64_t>(from) + a[1]);
  if (to < 0 || to > file.status.st_size) return std::nullopt;
  file.position = to;
  return to;
}

ShortAnswer NodeFiles::control(const File& file, const CallArguments& a) {
  const int fd_flags = file.close_on_exec ? FD_CLOEXEC : 0;
  switch (static_cast<int>(a[1])) {
    case F_GETFD:
      return fd_flags;
    case F_SETFD:
      return static_cast<int>(a[2]) == fd_flags ? ShortAnswer(0) : std::nullopt;
    case F_GETFL:
      return file.held->answer.status_flags;
    default:
      return std::nullopt;
  }
}

void NodeFiles::close(int fd) {
  const File file = std::move(files_.extract(fd).mapped());
  if (file.told_position) {
    closed_.push_back(fd);
  } else {
    file.held->is_taken = false;
  }
  note_closed(fd);
}

ShortAnswer NodeFiles::answer_close(const HeldCall& call) {
  const auto fd = static_cast<int>(call.arguments[0]);
  if (call.number != SYS_close || left_.erase(fd) == 0) return std::nullopt;
  closed_.push_back(fd);
  note_closed(fd);
  return 0;
}

// Others may wait for a lock that ends with a descriptor.
void NodeFiles::note_call(const HeldCall& call) {
  if (call.has(CallFlag::kChangesFirstFd)) left_.erase(static_cast<int>(call.arguments[0]));
  if (call.has(CallFlag::kChangesSecondFd)) left_.erase(static_cast<int>(call.arguments[1]));
  if (call.has(CallFlag::kChangesAnyFd | CallFlag::kLocksDescription | CallFlag::kLocksRecords))
    left_.clear();
}

void NodeFiles::note_closed(int fd) {
  if (fd <= free_known_below_) free_.insert(fd);
  if (body_.last_mapping && body_.last_mapping->call.fd == fd) body_.last_mapping.reset();
}

bool NodeFiles::is_ahead() const {
  return !closed_.empty() || std::ranges::any_of(files_, [](const auto& entry) {
    return entry.second.told_position != entry.second.home_position();
  });
}

void NodeFiles::tell(std::vector<FileStep>& steps) {
  for (const int fd : std::exchange(closed_, {})) {
    steps.push_back({.fd = fd, .kind = FileStep::kClose});
    ++fd_steps_told_;
  }
  for (auto& [fd, file] : files_) {
    if (file.told_position == file.home_position()) continue;
    if (!file.told_position) ++fd_steps_told_;
    steps.push_back({.fd = fd,
                     .kind = file.told_position ? FileStep::kSeek : FileStep::kOpen,
                     .close_on_exec = static_cast<std::uint8_t>(file.close_on_exec),
                     .answer = file.held->id,
                     .position = file.home_position()});
    file.told_position = file.home_position();
  }
}

void NodeFiles::clear() {
  for (const auto& [fd, file] : files_)
    if (left_.size() < AnswerBatch::kMostFreeFds) left_.insert(fd);
  files_.clear();
  free_.clear();
  free_known_below_ = 0;
}

}  // namespace drover
