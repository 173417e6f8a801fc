#include "migrate/tasks/sandbox/call_filter.h"

#include <linux/audit.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <bitset>
#include <cerrno>
#include <cstddef>
#include <ctime>

namespace drover::tasks {
namespace {

constexpr int kFchmodat2 = 452;

constexpr int kHarmlessCalls[] = {
    // descriptors
    SYS_read, SYS_write, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64, SYS_preadv, SYS_pwritev,
    SYS_preadv2, SYS_pwritev2, SYS_close, SYS_close_range, SYS_dup, SYS_dup2, SYS_dup3, SYS_fcntl,
    SYS_ioctl, SYS_pipe, SYS_pipe2, SYS_tee, SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6,
    SYS_epoll_create, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_wait, SYS_epoll_pwait,
    SYS_epoll_pwait2, SYS_eventfd, SYS_eventfd2, SYS_memfd_create,
    // sockets that are connected
    SYS_recvfrom, SYS_recvmsg, SYS_getsockopt, SYS_setsockopt, SYS_getsockname, SYS_getpeername,
    // the view
    SYS_access, SYS_faccessat, SYS_faccessat2, SYS_readlink, SYS_readlinkat, SYS_getdents,
    SYS_getdents64, SYS_getcwd, SYS_fchdir, SYS_mkdir, SYS_mkdirat, SYS_rmdir, SYS_mknod,
    SYS_mknodat, SYS_unlink, SYS_unlinkat, SYS_rename, SYS_renameat, SYS_renameat2, SYS_link,
    SYS_linkat, SYS_symlink, SYS_symlinkat, SYS_chmod, SYS_fchmod, SYS_fchmodat, kFchmodat2,
    SYS_utime, SYS_utimes, SYS_futimesat, SYS_utimensat, SYS_truncate, SYS_ftruncate, SYS_fallocate,
    SYS_fsync, SYS_fdatasync, SYS_sync_file_range, SYS_fadvise64, SYS_readahead, SYS_umask,
    SYS_listxattr, SYS_llistxattr, SYS_flistxattr,
    // memory
    SYS_brk, SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_madvise, SYS_msync, SYS_mincore,
    SYS_mlock, SYS_munlock, SYS_membarrier, SYS_mbind, SYS_get_mempolicy, SYS_pkey_alloc,
    SYS_pkey_free, SYS_pkey_mprotect,
    // its own processes
    SYS_fork, SYS_vfork, SYS_execve, SYS_execveat, SYS_exit, SYS_exit_group, SYS_wait4, SYS_waitid,
    SYS_getpid, SYS_gettid, SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid, SYS_getresuid,
    SYS_getresgid, SYS_capget, SYS_prctl, SYS_arch_prctl, SYS_set_tid_address, SYS_set_robust_list,
    SYS_futex, SYS_futex_waitv, SYS_sched_yield, SYS_sched_get_priority_min,
    SYS_sched_get_priority_max, SYS_getrusage, SYS_times, SYS_getrandom,
    // signals and time
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_rt_sigpending, SYS_rt_sigsuspend,
    SYS_rt_sigtimedwait, SYS_sigaltstack, SYS_signalfd, SYS_signalfd4, SYS_pidfd_send_signal,
    SYS_restart_syscall, SYS_pause, SYS_alarm, SYS_getitimer, SYS_setitimer, SYS_timer_settime,
    SYS_timer_gettime, SYS_timer_getoverrun, SYS_timer_delete, SYS_timerfd_settime,
    SYS_timerfd_gettime, SYS_nanosleep, SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday,
    SYS_time};

/// Under SELinux these can reach the label of a file or the context of a process.
constexpr int kCallsForLabels[] = {SYS_getxattr,  SYS_lgetxattr, SYS_fgetxattr, SYS_setxattr,
                                   SYS_lsetxattr, SYS_fsetxattr, SYS_open,      SYS_openat,
                                   SYS_openat2,   SYS_creat,     SYS_chdir};

/// ACLs have IDs too.
constexpr int kCallsWithIds[] = {
    SYS_getxattr,    SYS_lgetxattr,    SYS_fgetxattr,    SYS_setxattr, SYS_lsetxattr, SYS_fsetxattr,
    SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr, SYS_stat,     SYS_lstat,     SYS_chown,
    SYS_fchown,      SYS_lchown,       SYS_fchownat,     SYS_setuid,   SYS_setgid,    SYS_setreuid,
    SYS_setregid,    SYS_setresuid,    SYS_setresgid};

constexpr std::uint32_t kEscapingClones = CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS |
                                          CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID |
                                          CLONE_NEWNET | CLONE_UNTRACED | CLONE_PARENT;

class FilterCode {
 public:
  void load(std::uint32_t offset) { code.push_back({BPF_LD | BPF_W | BPF_ABS, 0, 0, offset}); }
  void give(std::uint32_t action) { code.push_back({BPF_RET | BPF_K, 0, 0, action}); }
  /// Skips so many instructions if the test holds, and if it does not.
  void jump(int test, std::uint32_t value, std::uint8_t if_so, std::uint8_t if_not) {
    code.push_back({static_cast<std::uint16_t>(BPF_JMP | test | BPF_K), if_so, if_not, value});
  }
  /// Allows the call if the lower half of that argument has none of the bits.
  void allow_without(int call, std::uint32_t argument, std::uint32_t bits) {
    allow_if(call, argument, BPF_JSET, bits, false);
  }
  void allow_if(int call, std::uint32_t argument, int test, std::uint32_t value, bool result) {
    jump(BPF_JEQ, call, 0, 4);
    load(offsetof(seccomp_data, args) + argument * sizeof(std::uint64_t));
    jump(test, value, result ? 0 : 1, result ? 1 : 0);
    give(SECCOMP_RET_ALLOW);
    give(SECCOMP_RET_TRACE);
  }

  std::vector<sock_filter> code;
};

}  // namespace

std::vector<sock_filter> task_filter(bool with_labels, bool with_single_id) {
  FilterCode filter;
  filter.load(offsetof(seccomp_data, arch));
  filter.jump(BPF_JEQ, AUDIT_ARCH_X86_64, 1, 0);
  filter.give(SECCOMP_RET_TRACE | kOtherArchitecture);
  filter.load(offsetof(seccomp_data, nr));
  // It would tell the number of the node's CPU. Libraries do without, as on an older kernel.
  filter.jump(BPF_JEQ, SYS_rseq, 0, 1);
  filter.give(SECCOMP_RET_ERRNO | ENOSYS);
  filter.allow_without(SYS_clone, 0, kEscapingClones);
  filter.allow_without(SYS_socket, 0, ~std::uint32_t{AF_UNIX});
  filter.allow_without(SYS_socketpair, 0, ~std::uint32_t{AF_UNIX});
  filter.allow_without(SYS_sendto, 5, ~0U);  // the length of an address
  filter.allow_without(SYS_lseek, 2, SEEK_CUR);
  for (const int call : {SYS_fstat, SYS_newfstatat, SYS_statx})
    if (!with_single_id) filter.allow_if(call, 0, BPF_JGT, STDERR_FILENO, true);
  for (const int call : {SYS_timer_create, SYS_timerfd_create, SYS_clock_nanosleep})
    filter.allow_without(call, 0, CLOCK_REALTIME_ALARM & CLOCK_BOOTTIME_ALARM);

  // By ranges: the kernel runs a new filter once for each call, to fill its cache.
  std::bitset<kFchmodat2 + 2> harmless;
  for (const int call : kHarmlessCalls) harmless.set(call);
  for (const int call : kCallsForLabels) harmless.set(call);
  for (const int call : kCallsWithIds) harmless.set(call, !with_single_id);
  for (const int call : kCallsForLabels) harmless.set(call, harmless[call] && !with_labels);
  for (std::uint32_t end = 1; end < harmless.size(); ++end) {
    if (harmless[end] == harmless[end - 1]) continue;
    filter.jump(BPF_JGE, end, 1, 0);
    filter.give(harmless[end - 1] ? SECCOMP_RET_ALLOW : SECCOMP_RET_TRACE);
  }
  filter.give(SECCOMP_RET_TRACE);
  return filter.code;
}

bool install_filter(std::vector<sock_filter>& code) {
  const sock_fprog program{static_cast<unsigned short>(code.size()), code.data()};
  return ::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW,
                   &program) == 0;
}

}  // namespace drover::tasks
