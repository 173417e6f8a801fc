#include "remote-syscall/home/writes/pipe_room.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstdlib>
#include <filesystem>
#include <string>

#include "common/clock.h"
#include "common/keepalive.h"
#include "remote-syscall/home/files/descriptors.h"
#include "remote-syscall/write_messages.h"

namespace drover {
namespace {

/// By the text and the mode of its links (proc_pid_fd(5)), which asks no file server.
bool can_write_to_pipe(pid_t pid, std::uint64_t inode) {
  const std::string name = "pipe:[" + std::to_string(inode) + "]";
  const auto is_writing_end = [&](int fd) {
    const std::string link = "/proc/" + std::to_string(pid) + "/fd/" + std::to_string(fd);
    std::error_code error;
    struct stat shown {};
    return std::filesystem::read_symlink(link, error).native() == name &&
           lstat(link.c_str(), &shown) == 0 && (shown.st_mode & S_IWUSR) != 0;
  };
  return std::ranges::any_of(open_descriptors(pid, SIZE_MAX).value_or(std::vector<int>()),
                             is_writing_end);
}

bool has_writer_besides(pid_t pid, std::uint64_t inode) {
  std::error_code error;
  for (std::filesystem::directory_iterator at("/proc", error), end; !error && at != end;
       at.increment(error)) {
    keep_alive();
    const auto other = static_cast<pid_t>(std::strtol(at->path().filename().c_str(), nullptr, 10));
    if (other > 0 && other != pid && other != getpid() && can_write_to_pipe(other, inode))
      return true;
  }
  return static_cast<bool>(error);
}

}  // namespace

// A write begins a new page unless its odd bytes fit into the last one (pipe_write in fs/pipe.c).
// So pages are half full on average, apart from the first and the last.
std::uint64_t PipeRoom::of(int fd, const OwnedFd& pipe, HomeFiles& files) {
  int unread = 0;
  if (!is_only_writer(fd, pipe, files) || ioctl(pipe.get(), FIONREAD, &unread) != 0) return 0;
  const int room = fcntl(pipe.get(), F_GETPIPE_SZ) / 2 - PIPE_BUF - unread;
  return room < PIPE_BUF ? 0
                         : std::min(static_cast<std::uint64_t>(room),
                                    credit_window_bytes(WriteTargetKind::kPipe));
}

// `files` notes when the process may have passed the descriptor on.
bool PipeRoom::is_only_writer(int fd, const OwnedFd& pipe, HomeFiles& files) {
  constexpr int kPauseForEachSearchTime = 20;
  std::optional<HomeFiles::Holders>& holders = files.holders(fd);
  struct stat status {};
  if (fstat(pipe.get(), &status) != 0 || (holders && holders->may_read)) return false;
  if (holders && own_pipes_[fd] == status.st_ino) return true;
  own_pipes_.erase(fd);
  const auto began = std::chrono::steady_clock::now();
  if (began < next_search_) return false;
  const std::int64_t cpu_before_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
  const bool is_shared = has_writer_besides(pid_, status.st_ino);
  const std::chrono::nanoseconds used(now_ns(CLOCK_THREAD_CPUTIME_ID) - cpu_before_ns);
  next_search_ = began + kPauseForEachSearchTime * used;
  if (is_shared) return false;
  holders.emplace();
  own_pipes_[fd] = status.st_ino;
  return true;
}

}  // namespace drover
