#include "remote-syscall/seccomp/filtered_calls.h"

#include <linux/userfaultfd.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>
#include <csignal>
#include <string>

#include "common/reason.h"

namespace drover {
namespace {

struct OwnCall {
  int number;
  SeccompFilters::Arguments arguments{};
  bool may_fail = false;
};

/// A call that is injected into P, or made by Drover's code in P or in the body, has to be here or
/// in one of the next two lists.
// clang-format off
constexpr int kForMoves[] = {
    // Memory.
    SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_madvise, SYS_brk, SYS_openat, SYS_close,
    SYS_prlimit64,
    // Threads and children.
    SYS_getpid, SYS_gettid, SYS_exit, SYS_exit_group, SYS_wait4, SYS_pause, SYS_setpriority,
    SYS_rseq, SYS_set_robust_list, SYS_set_tid_address, SYS_arch_prctl,
    // Signals and timers.
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigtimedwait, SYS_rt_sigqueueinfo,
    SYS_rt_tgsigqueueinfo, SYS_sigaltstack, SYS_tkill, SYS_setitimer, SYS_timer_create,
    SYS_timer_delete, SYS_timer_settime, SYS_timer_gettime, SYS_timer_getoverrun, SYS_getrusage,
    // In place of the vDSO.
    SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_time, SYS_getcpu, SYS_getrandom,
    // The rest of a call that a move has interrupted.
    SYS_restart_syscall, SYS_clock_nanosleep, SYS_poll, SYS_pselect6, SYS_write, SYS_sendto,
    SYS_recvfrom, SYS_recvmsg};
constexpr int kForShortcuts[] = {
    SYS_read, SYS_pread64, SYS_pwrite64, SYS_lseek, SYS_fstat, SYS_newfstatat, SYS_statx,
    SYS_faccessat, SYS_faccessat2, SYS_readlink, SYS_getcwd, SYS_getdents64, SYS_dup3, SYS_fcntl,
    SYS_utimensat};
// clang-format on

constexpr std::uint64_t kOfThread =
    CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD;
constexpr std::uint64_t kOfChild = CLONE_VM | CLONE_PTRACE;
constexpr OwnCall kWithArguments[] = {{SYS_clone, {kOfThread}},
                                      {SYS_clone, {kOfThread | CLONE_SYSVSEM}},
                                      {SYS_clone, {kOfChild}},
                                      {SYS_clone, {kOfChild | SIGCHLD}},
                                      {SYS_clone, {kOfChild | SIGCHLD | CLONE_PIDFD}},
                                      {SYS_prctl, {PR_GET_TID_ADDRESS}},
                                      {SYS_prctl, {PR_GET_DUMPABLE}},
                                      {SYS_prctl, {PR_SET_DUMPABLE}},
                                      {SYS_socketpair, {AF_UNIX}, true},
                                      {SYS_ioctl, {std::nullopt, USERFAULTFD_IOC_NEW}, true},
                                      {SYS_userfaultfd, {}, true},
                                      {SYS_membarrier, {}, true},
                                      {SYS_pkey_alloc, {}, true},
                                      {SYS_pkey_free, {}, true},
                                      {SYS_pkey_mprotect, {}, true}};

Status check_own_call(const SeccompFilters& filters, const OwnCall& call) {
  if (filters.allows(call.number, call.arguments) ||
      (call.may_fail && filters.error_of(call.number, call.arguments).value_or(0) < 0))
    return {};
  return unmovable("its seccomp filter restricts " + std::string(syscall_row(call.number).name) +
                       ", which a move requires",
                   Reason::kSeccomp);
}

SeccompFilters::Arguments all_known(const CallArguments& a) {
  return {a[0], a[1], a[2], a[3], a[4], a[5]};
}

}  // namespace

bool passes(const SeccompFilters& filters, int number, const CallArguments& arguments) {
  if (filters.empty()) return true;
  SeccompFilters::Arguments known = all_known(arguments);
  const Syscall& row = syscall_row(number);
  for (std::size_t i = 0; i < row.arity; ++i)
    if (row.arguments[i].is_pointer() && arguments[i] != 0) known[i].reset();
  return filters.allows(number, known);
}

std::optional<std::int64_t> result_of_denied(const SeccompFilters& filters, int number,
                                             const CallArguments& arguments) {
  return filters.error_of(number, all_known(arguments));
}

Status check_allows_moves(const SeccompFilters& filters) {
  for (const int number : kForMoves) DROVER_CHECK(check_own_call(filters, {number}));
  for (const OwnCall& call : kWithArguments) DROVER_CHECK(check_own_call(filters, call));
  return {};
}

bool allows_shortcuts(const SeccompFilters& filters) {
  return std::ranges::all_of(kForShortcuts, [&](int number) { return filters.allows(number); });
}

}  // namespace drover
