#include "migrate/deputy/departure/last_checks.h"

#include <linux/kcmp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/process/inner_ids.h"
#include "common/process/proc_status.h"
#include "common/process/threads/robust_list.h"
#include "common/process/threads/thread_list.h"
#include "common/process/user_namespace.h"
#include "common/reason.h"
#include "migrate/image/image.h"
#include "migrate/process_status.h"
#include "remote-syscall/cpu_clock_id.h"
#include "remote-syscall/home/timers/timers_of_process.h"

namespace drover {
namespace {

Status check_shares_files(pid_t pid, pid_t tid) {
  for (const int shared : {KCMP_FILES, KCMP_FS}) {
    const long differs = syscall(SYS_kcmp, pid, tid, shared, 0, 0);
    if (differs < 0) return errno_error("kcmp: check whether its threads share their files");
    if (differs != 0) return unmovable("declined: its threads do not share their files");
  }
  return {};
}

}  // namespace

Status check_may_leave(const std::list<LeavingThread>& threads, const order::Outbound& order,
                       const SeccompFilters& filters) {
  for (const LeavingThread& thread : threads) {
    DROVER_TRY(const ProcessStatus status, read_process(thread.tid()));
    const auto objections = objections_to_moving(
        status, {order.root_allowed(), order.allowed_profiles()}, /*tracer_is_ours=*/true);
    if (!objections.empty()) return declined(objections.front());
    // Filters can only be added.
    if (status.seccomp_filters != filters.size())
      return thread.tid() == order.pid()
                 ? try_again("it installed a seccomp filter during the migration; try again")
                 : unmovable("its threads have different seccomp filters", Reason::kSeccomp);
    if (thread.tid() != order.pid()) DROVER_CHECK(check_shares_files(order.pid(), thread.tid()));
  }
  return {};
}

// A thread that exits gives up its memory before its files (do_exit() in kernel/exit.c).
Status check_running_threads(pid_t pid) {
  const auto is_alive = [](pid_t tid) {
    const auto status = ProcStatus::read(tid);
    return status && status->has_memory();
  };
  DROVER_TRY(const auto tids, threads_of(pid));
  if (tids.size() > kMaxThreads) return unmovable("it has too many threads");
  for (const pid_t tid : tids) {
    if (tid == pid) continue;
    const Status shares = check_shares_files(pid, tid);
    if (!shares && is_alive(tid) && is_alive(pid)) return shares.error();
  }
  return {};
}

// The kernel counts only the signals and timers of the user.
Status check_signal_queues(pid_t pid) {
  constexpr std::uint64_t kMostQueued = 8192;
  const auto status = ProcStatus::read(pid);
  if (!status || status->decimal("SigQ").value_or(0) <= kMostQueued) return {};
  SignalMask pending = 0;
  DROVER_TRY(const auto tids, threads_of(pid));
  for (const pid_t tid : tids)
    if (const auto its = pending_signals(tid)) pending |= *its;
  const auto timers = timers_of(pid);
  if (!timers) return {};  // they stay the kernel's
  const pid_t inner_pid = InnerIds::of(pid).pid;
  for (const ListedTimer& timer : *timers) {
    if (timer.signal >= 1 && timer.signal <= kSignalCount &&
        (pending & signal_bit(timer.signal)) != 0 && own_cpu_clock(timer.clock, inner_pid, 0))
      return unmovable("it has too many pending signals, one of which may be a CPU-time timer's");
  }
  return {};
}

Status check_dumpable_in_container(Injection& injection, pid_t pid) {
  if (!user_namespace_owner(pid)) return {};
  DROVER_TRY(const std::uint64_t dumpable, injection.call("prctl", SYS_prctl, {PR_GET_DUMPABLE}));
  return dumpable == 1
             ? Status{}
             : unmovable("declined: is not dumpable: it protects its memory", Reason::kPrivileged);
}

Status check_no_shared_robust_futex(const std::list<LeavingThread>& threads,
                                    const std::vector<MemoryArea>& areas,
                                    const ForeignMemory& memory) {
  std::vector<ForeignRange> shared;
  for (const MemoryArea& area : areas)
    if (area.stays_home) shared.push_back(area.range);
  for (const LeavingThread& thread : threads) {
    if (holds_robust_futex_in(shared, thread.tid(), memory))
      return unmovable("it holds a robust mutex in shared memory", Reason::kSharedMemory);
  }
  return {};
}

}  // namespace drover
