#include "migrate/tasks/host/server_filter.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <vector>

#include "common/allowed_calls.h"

namespace drover::tasks {
namespace {

constexpr std::uint32_t kServerCalls[] = {
    // descriptors and sockets that are there
    SYS_read, SYS_write, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64, SYS_close, SYS_dup,
    SYS_lseek, SYS_fstat, SYS_newfstatat, SYS_poll, SYS_ppoll, SYS_recvfrom, SYS_recvmsg,
    SYS_shutdown, SYS_getsockopt, SYS_setsockopt, SYS_splice,
    // streams of tasks, and contents of files
    SYS_pipe2, SYS_fchmod, SYS_eventfd2, SYS_memfd_create, SYS_ftruncate, SYS_sendfile,
    // its threads and its memory
    SYS_brk, SYS_munmap, SYS_mremap, SYS_madvise, SYS_futex, SYS_rseq, SYS_set_robust_list,
    SYS_sched_getaffinity, SYS_sched_yield, SYS_rt_sigprocmask, SYS_rt_sigaction, SYS_rt_sigreturn,
    SYS_sigaltstack, SYS_restart_syscall, SYS_getpid, SYS_gettid, SYS_getrandom, SYS_clock_gettime,
    SYS_clock_nanosleep, SYS_nanosleep, SYS_gettimeofday, SYS_time, SYS_sysinfo, SYS_exit,
    SYS_exit_group};

/// TCGETS2 and TCSETS2, which glibc uses from 2.42 on. Their header clashes with its own.
constexpr std::uint32_t kGetModes2 = 0x802c542a, kSetModes2 = 0x402c542b;
constexpr std::uint32_t kServerRequests[] = {FIONREAD,    SIOCOUTQ,   TCGETS,     TCSETS,
                                             kGetModes2,  kSetModes2, TIOCGWINSZ, TIOCSWINSZ,
                                             TIOCGPTPEER, TIOCSPTLCK};
/// Other commands could have signals sent to other processes.
constexpr std::uint32_t kServerCommands[] = {F_GETFD,         F_SETFD,      F_GETFL,
                                             F_SETFL,         F_ADD_SEALS,  F_GET_SEALS,
                                             F_DUPFD_CLOEXEC, F_GETPIPE_SZ, F_SETPIPE_SZ};

}  // namespace

Status confine_server() {
  std::vector<AllowedCall> calls = {
      // The kernel makes no user or pid namespace for a thread, and the others need a capability.
      {SYS_clone, 0, CLONE_THREAD, CLONE_THREAD},
      {SYS_tgkill, 0, ~0U, static_cast<std::uint32_t>(::getpid())},
      {SYS_prlimit64, 0, ~0U, 0},
      {SYS_sched_setaffinity, 0, ~0U, 0},
      {SYS_mmap, 2, PROT_EXEC, 0},
      {SYS_mprotect, 2, PROT_EXEC, 0},
      {SYS_openat, 2, O_CREAT | O_TRUNC | O_PATH, 0},
      {SYS_socketpair, 0, ~0U, AF_UNIX},
      // That flag connects (send(2)).
      {SYS_sendto, 3, MSG_FASTOPEN, 0},
      {SYS_sendmsg, 2, MSG_FASTOPEN, 0}};
  for (const std::uint32_t number : kServerCalls) calls.push_back({number});
  for (const std::uint32_t request : kServerRequests) calls.push_back({SYS_ioctl, 1, ~0U, request});
  for (const std::uint32_t command : kServerCommands) calls.push_back({SYS_fcntl, 1, ~0U, command});
  return allow_only(calls);
}

}  // namespace drover::tasks
