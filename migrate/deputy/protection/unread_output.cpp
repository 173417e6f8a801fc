#include "migrate/deputy/protection/unread_output.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/inotify.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "common/process/proc_status.h"
#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kFollowedFor{10};

FileNumbers numbers_in(const struct statx& status) {
  return {makedev(status.stx_dev_major, status.stx_dev_minor), status.stx_ino};
}

}  // namespace

// The size is taken after the watch has begun.
void UnreadOutput::before_write(int fd) {
  constexpr std::size_t kMostFiles = 256;
  struct statx status {};
  File* const known = find(fd, status);
  if (known != nullptr && known->fd != fd) known->fd = -1;
  if (known != nullptr && !known->closed) return look(fd);
  if (!S_ISREG(status.stx_mode)) return;
  take_events();  // the number of a deleted inode is soon used again
  if (known_.size() >= kMostFiles) forget_closed();
  if (known_.size() >= kMostFiles) return;
  File& file = known_[numbers_in(status)];
  stop_watching(file);
  file = {.fd = fd};
  const OwnedFd duplicate = files_.duplicate_of_regular(fd);
  if (!duplicate || !is_only_holder(fd)) return;
  if (!inotify_.events) inotify_ = InotifyShare::take();
  if (!inotify_.events || known_.size() > inotify_.most_watches) return;
  file.watch = inotify_add_watch(inotify_.events.get(),
                                 fmt::format("/proc/self/fd/{}", duplicate.get()).c_str(),
                                 IN_OPEN | IN_ACCESS | IN_CLOSE | IN_DELETE_SELF);
  struct stat now {};
  if (fstat(duplicate.get(), &now) != 0) stop_watching(file);
  file.seen_bytes = static_cast<std::uint64_t>(now.st_size);
}

void UnreadOutput::before_other_change(int fd) {
  struct statx status {};
  if (File* const file = known_.empty() ? nullptr : find(fd, status)) stop_watching(*file);
}

// If the descriptor has a duplicate, the next write begins a new watch.
void UnreadOutput::before_close(int fd, std::uint64_t position) {
  struct statx status {};
  if (known_.empty() || find(fd, status) == nullptr) return;
  const std::uint64_t unread = unread_bytes(fd);
  if (File* const file = find(fd, status))
    file->closed = {.fd = fd,
                    .kind = DescriptorFacts::kRegular,
                    .inode = status.stx_ino,
                    .count = position,
                    .unread_bytes = file->fd == fd ? unread : 0};
}

std::vector<DescriptorFacts> UnreadOutput::deleted_since(std::uint64_t position) {
  take_events();
  std::erase_if(deleted_, [&](const DescriptorFacts& file) { return file.count < position; });
  return {deleted_.begin(), deleted_.end()};
}

void UnreadOutput::forget_closed() {
  for (auto& [numbers, file] : known_)
    if (file.closed) stop_watching(file);
  std::erase_if(known_, [](const auto& one) { return one.second.closed.has_value(); });
}

void UnreadOutput::forget_all() {
  for (auto& [numbers, file] : known_) stop_watching(file);
  known_.clear();
}

// One look by `cat` is no reason to treat a file as a pipe for good.
bool UnreadOutput::is_unseen(int fd) {
  before_write(fd);
  struct statx status {};
  const File* const file = find(fd, status);
  if (file == nullptr || file->watch < 0) return false;
  return !file->seen_at || file->looks < 2 || Clock::now() - *file->seen_at > kFollowedFor;
}

std::uint64_t UnreadOutput::unread_bytes(int fd) {
  look(fd);
  struct statx status {};
  const File* const file = find(fd, status);
  if (file == nullptr || file->watch < 0 || file->closed) return 0;
  const OwnedFd duplicate = files_.duplicate_of_regular(fd);
  const bool is_at_end = (fcntl(duplicate.get(), F_GETFL) & O_APPEND) != 0 ||
                         std::cmp_equal(lseek(duplicate.get(), 0, SEEK_CUR), status.stx_size);
  return duplicate && is_at_end
             ? status.stx_size - std::min<std::uint64_t>(status.stx_size, file->seen_bytes)
             : 0;
}

// No lock keeps a reader out, so the events are looked at again afterwards.
Status UnreadOutput::cut(int fd, std::uint64_t bytes) {
  const Error seen = refusal("another process has used a file that had to be written anew");
  const OwnedFd duplicate = files_.duplicate_of_regular(fd);
  struct statx status {};
  if (unread_bytes(fd) < bytes) return seen;
  find(fd, status);
  const auto end = static_cast<off_t>(status.stx_size - bytes);
  if (ftruncate(duplicate.get(), end) != 0 || lseek(duplicate.get(), end, SEEK_SET) != end)
    return errno_error("shorten a file");
  take_events();
  const auto file = known_.find(numbers_in(status));
  if (file == known_.end() || file->second.has_event) return seen;
  file->second.size = static_cast<std::uint64_t>(end);
  return {};
}

UnreadOutput::File* UnreadOutput::find(int fd, struct statx& status) {
  if (!read_cached_status(AT_FDCWD, fmt::format("/proc/{}/fd/{}", pid_, fd),
                          STATX_TYPE | STATX_INO | STATX_SIZE, status))
    return nullptr;
  const auto found = known_.find(numbers_in(status));
  if (found == known_.end()) return nullptr;
  // truncate(2) needs no description.
  if (std::exchange(found->second.size, status.stx_size) > status.stx_size)
    found->second.has_event = true;
  return &found->second;
}

// Most descriptions that are shared are so with the parent, which spares the search.
bool UnreadOutput::is_only_holder(int fd) {
  constexpr int kPauseForEachSearchTime = 50;
  constexpr std::chrono::seconds kSavedUp{2};
  std::optional<HomeFiles::Holders>& holders = files_.holders(fd);
  if (holders) return holders->others.empty() && !holders->may_read;
  const auto status = ProcStatus::read(pid_);
  const auto parent = static_cast<pid_t>(status ? status->decimal("PPid").value_or(0) : 0);
  const auto began = Clock::now();
  if (is_same_description(pid_, fd, parent, fd) || began < next_search_) return false;
  const bool is_alone = other_holders(pid_, fd).empty();
  if (is_alone) holders.emplace();
  next_search_ =
      std::max(next_search_, began - kSavedUp) + kPauseForEachSearchTime * (Clock::now() - began);
  return is_alone;
}

// The events come first: whoever has raised one has seen no more than the size that follows.
void UnreadOutput::look(int fd) {
  take_events();
  struct statx status {};
  File* const file = find(fd, status);
  if (file == nullptr || file->closed || !std::exchange(file->has_event, false)) return;
  file->looks = file->seen_at && Clock::now() - *file->seen_at < kFollowedFor ? file->looks + 1 : 1;
  file->seen_bytes = status.stx_size;
  file->seen_at = Clock::now();
}

void UnreadOutput::take_events() {
  while (inotify_.events) {
    inotify_event event{};  // those of files have no names
    const bool has_event = read(inotify_.events.get(), &event, sizeof event) > 0;
    if (!has_event && errno == EAGAIN) return;
    if (!has_event || (event.mask & IN_Q_OVERFLOW) != 0) return forget_all();
    take_event(event);
  }
}

// A file is deleted when its last name and its last description are gone. What others have written
// to it then counts no more.
void UnreadOutput::take_event(const inotify_event& event) {
  constexpr std::size_t kMostDeleted = 4096;
  const auto found =
      std::ranges::find(known_, event.wd, [](const auto& one) { return one.second.watch; });
  if (found == known_.end()) return;
  File& file = found->second;
  if ((event.mask & (IN_DELETE_SELF | IN_IGNORED)) == 0) {
    file.has_event = file.has_event || !file.closed || event.mask != IN_CLOSE_WRITE;
    return;
  }
  if (deleted_.size() == kMostDeleted) deleted_.pop_front();
  if (event.mask == IN_DELETE_SELF && file.closed && !file.has_event)
    deleted_.push_back(*file.closed);
  known_.erase(found);
}

void UnreadOutput::stop_watching(File& file) {
  if (file.watch >= 0) inotify_rm_watch(inotify_.events.get(), std::exchange(file.watch, -1));
}

}  // namespace drover
