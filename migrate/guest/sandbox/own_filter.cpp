// What system calls a guest may make once its body is built: confine_self of
// migrate/guest/sandbox/sandbox.h. (Documentation/userspace-api/seccomp_filter.rst)
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <vector>

#include "common/allowed_calls.h"
#include "migrate/guest/sandbox/sandbox.h"

namespace drover {
namespace {

// Talking over sockets that it has, holding its body, keeping contents in memory, and running. It
// opens files only to read them (there is nothing but /proc: enter_guest_root), maps no code,
// starts nothing, connects nowhere.
constexpr std::uint32_t kAllowed[] = {
    // descriptors and sockets that are there
    SYS_read, SYS_write, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64, SYS_close, SYS_fcntl,
    SYS_lseek, SYS_fstat, SYS_newfstatat, SYS_poll, SYS_ppoll, SYS_recvfrom, SYS_recvmsg,
    SYS_sendto, SYS_sendmsg, SYS_shutdown, SYS_getsockopt, SYS_setsockopt, SYS_ioctl, SYS_signalfd4,
    // contents of files that the body maps
    SYS_memfd_create, SYS_ftruncate, SYS_sendfile,
    // the body
    SYS_ptrace, SYS_wait4, SYS_waitid, SYS_process_vm_readv, SYS_process_vm_writev, SYS_kill,
    SYS_tgkill, SYS_tkill, SYS_pidfd_send_signal, SYS_prlimit64, SYS_timer_create,
    SYS_timer_settime, SYS_timer_delete, SYS_setpriority, SYS_sched_setscheduler,
    SYS_sched_setaffinity, SYS_getpgid, SYS_get_robust_list,
    // itself
    SYS_brk, SYS_munmap, SYS_mremap, SYS_madvise, SYS_futex, SYS_rt_sigprocmask, SYS_rt_sigaction,
    SYS_rt_sigreturn, SYS_rt_sigtimedwait, SYS_sigaltstack, SYS_restart_syscall, SYS_getpid,
    SYS_gettid, SYS_getuid, SYS_setitimer, SYS_getrandom, SYS_sched_yield, SYS_clock_gettime,
    SYS_clock_getres, SYS_clock_nanosleep, SYS_nanosleep, SYS_gettimeofday, SYS_exit,
    SYS_exit_group};

}  // namespace

Status filter_self() {
  std::vector<AllowedCall> calls = {
      {SYS_openat, 2, O_WRONLY | O_RDWR | O_CREAT | O_TRUNC | O_PATH, 0},
      {SYS_mmap, 2, PROT_EXEC, 0},
      {SYS_mprotect, 2, PROT_EXEC, 0}};
  for (const std::uint32_t number : kAllowed) calls.push_back({number});
  return allow_only(calls);
}

}  // namespace drover
