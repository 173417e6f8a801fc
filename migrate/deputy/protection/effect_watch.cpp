#include "migrate/deputy/protection/effect_watch.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/kernel_file.h"
#include "migrate/journal/call_description.h"
#include "migrate/journal/call_roles.h"
#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/descriptors.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {

void EffectWatch::before_call(std::int32_t tid, const CallRequest& request) {
  const CallRole role = role_of_call(request.number, request.arguments);
  if (role == CallRole::kWrite)
    return before_collected_write(static_cast<int>(request.arguments[0]), /*is_sequential=*/true);
  if (role != CallRole::kBarrier) return;
  if (request.number == SYS_truncate || asks_for_child(request) ||
      request.has(CallFlag::kSendsFds | CallFlag::kChangesAnyFd))
    output_.forget_all();
  if (request.number == SYS_close)
    output_.before_close(static_cast<int>(request.arguments[0]), stored_.sent().end());
  if (request.has(CallFlag::kChangesSecondFd))
    output_.before_other_change(static_cast<int>(request.arguments[1]));
  const bool keeps_content =
      std::ranges::contains(std::array{SYS_fsync, SYS_fdatasync, SYS_fcntl, SYS_close, SYS_flock,
                                       SYS_ioctl, SYS_dup, SYS_dup2, SYS_dup3},
                            request.number);
  if (!keeps_content)
    for (const int fd : descriptors_of_call(request.number, request.arguments))
      if (fd >= 0) output_.before_other_change(fd);
  if (only_reads_file(request.number, request.arguments) ||
      flags_of_reading_open(request.number, request.arguments))
    return;
  passed_at_ = std::chrono::steady_clock::now();
  if (passers_.size() < 2) passers_.insert(tid);
}

// Files are watched only if an exact replay may fail.
void EffectWatch::before_collected_write(int fd, bool is_sequential) {
  if (!is_sequential)
    output_.before_other_change(fd);
  else if (threads_.size() > 1 || stored_.head().doubt != Doubt::kNone ||
           stored_.head().lacks_readings != 0)
    output_.before_write(fd);
}

// Terminals and /dev/null are devices. An eventfd(2) has no type.
bool EffectWatch::is_irrevocable(int fd) {
  struct statx status {};
  if (!read_cached_status(AT_FDCWD, fmt::format("/proc/{}/fd/{}", pid_, fd), STATX_TYPE | STATX_INO,
                          status))
    return false;
  if (S_ISREG(status.stx_mode)) return !output_.is_unseen(fd);
  if (S_ISFIFO(status.stx_mode)) return !is_own_pipe(fd, status);
  return S_ISSOCK(status.stx_mode) && !is_own_socket(fd);
}

bool EffectWatch::has_burst_ended() const {
  constexpr std::chrono::milliseconds kPause{250};
  return passers_.size() > 1 && std::chrono::steady_clock::now() - passed_at_ > kPause;
}

// Runtimes wake their own event loops through a pipe that never blocks. The workers of a pool have
// both ends of their queues, too, but those do block.
bool EffectWatch::is_own_pipe(int fd, const struct statx& pipe) const {
  const OwnedFd duplicate = files_.duplicate(fd);
  if ((fcntl(duplicate.get(), F_GETFL) & O_NONBLOCK) == 0) return false;
  constexpr std::size_t kMostDescriptors = 1024;
  return std::ranges::any_of(
      open_descriptors(pid_, kMostDescriptors).value_or(std::vector<int>()), [&](int other) {
        struct stat link {};
        struct statx status {};
        const std::string path = fmt::format("/proc/{}/fd/{}", pid_, other);
        return lstat(path.c_str(), &link) == 0 && (link.st_mode & S_IRUSR) != 0 &&
               read_cached_status(AT_FDCWD, path, STATX_TYPE | STATX_INO, status) &&
               S_ISFIFO(status.stx_mode) && status.stx_ino == pipe.stx_ino;
      });
}

// Python's asyncio does so through a socketpair(2), whose peer is its maker (unix(7)).
bool EffectWatch::is_own_socket(int fd) const {
  const OwnedFd duplicate = files_.duplicate(fd);
  ucred peer{};
  socklen_t size = sizeof peer;
  return (fcntl(duplicate.get(), F_GETFL) & O_NONBLOCK) != 0 &&
         getsockopt(duplicate.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
         peer.pid == pid_;
}

}  // namespace drover
