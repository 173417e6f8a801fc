#include "migrate/migrated/moves/move_messages.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <array>

#include "common/local/socket.h"
#include "common/privileges.h"
#include "common/process/pidfd.h"

namespace drover {
namespace {

constexpr unsigned kPatienceSeconds = 5;
constexpr unsigned kFirstPtsMajor = 136;  // Documentation/admin-guide/devices.txt
constexpr unsigned kLastPtsMajor = 143;
constexpr unsigned kConsoleMajor = 4;

// What follows runs in children that are thrown away, never in the daemon: a file that a user chose
// may make whoever looks at it or closes it wait for as long as that user likes (FUSE).

/// Besides regular files: what is opened again without a side effect.
bool may_be_opened_again(const struct stat& status) {
  if (S_ISFIFO(status.st_mode)) return true;
  const unsigned device = major(status.st_rdev);
  return S_ISCHR(status.st_mode) &&
         ((device >= kFirstPtsMajor && device <= kLastPtsMajor) || device == kConsoleMajor);
}

std::array<char, 32> own_link(int fd) {
  std::array<char, 32> link{};
  std::snprintf(link.data(), link.size(), "/proc/self/fd/%d", fd);
  return link;
}

/// Puts what the process has for a stderr into the socket's queue.
[[noreturn]] void keep_stderr(const Pidfd& process, const NoticeTarget& target, Notice notice,
                              int socket) {
  ::alarm(kPatienceSeconds);
  int fd = target.open(notice).release();
  if (process.has_ended()) ::_exit(1);  // its pid may be another's
  // What the process has open for writing, and nothing else, will be written to.
  const int mode = fd < 0 ? O_RDONLY : ::fcntl(fd, F_GETFL) & O_ACCMODE;
  struct stat status {};
  if ((mode != O_WRONLY && mode != O_RDWR) || ::fstat(fd, &status) < 0) ::_exit(1);
  if (!S_ISREG(status.st_mode)) {
    if (!may_be_opened_again(status)) ::_exit(1);
    fd = ::open(own_link(fd).data(), O_PATH | O_CLOEXEC);
  }
  ::_exit(fd >= 0 && send_packet(socket, as_bytes("2"), std::array{fd}) ? 0 : 1);
}

/// Writes as the job's user, so that a file which the user chose cannot make us do what only root
/// may.
[[noreturn]] void write_as_user(uid_t uid, gid_t gid, int kept, const char* line,
                                std::size_t size) {
  ::alarm(kPatienceSeconds);
  const auto copy = receive_packet(kept, 1, 1, MSG_PEEK);  // it stays in the queue
  int fd = copy && !copy->fds.empty() ? copy->fds.front().get() : -1;
  if (fd >= 0 && (::fcntl(fd, F_GETFL) & O_PATH) != 0)
    fd = ::open(own_link(fd).data(), O_WRONLY | O_APPEND | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  // The library's calls would want to tell all threads, which are not here any more.
  if (fd < 0 || (!is_personal_daemon() && ::syscall(SYS_setgroups, 0, nullptr) < 0) ||
      ::syscall(SYS_setresgid, gid, gid, gid) < 0 || ::syscall(SYS_setresuid, uid, uid, uid) < 0)
    ::_exit(1);
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);  // our memory is not the user's to look into
  [[maybe_unused]] const ssize_t n = ::write(fd, line, size);
  ::_exit(0);
}

}  // namespace

Result<JobStderr> JobStderr::of(const Job& job, Notice notice) {
  DROVER_TRY(const Pidfd process, Pidfd::open(job.pid));
  DROVER_TRY(auto ends, LocalSocket::pair());
  if (::fork() == 0) keep_stderr(process, job.notice_target(), notice, ends.second.fd());
  // Reaped by Children, as is the one below.
  return JobStderr(ends.first.release(), job.uid, job.gid);
}

void JobStderr::say(const std::string& line) const {
  if (!kept_) return;
  const std::string text = line + "\n";
  if (::fork() == 0) write_as_user(uid_, gid_, kept_.get(), text.data(), text.size());
}

}  // namespace drover
