// The deputy's part in moves of a process that has a child of vfork(2).
#include "migrate/deputy/homecoming/vfork_parents.h"

#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <thread>

#include "common/keepalive.h"
#include "common/process/inner_ids.h"
#include "common/process/proc_status.h"
#include "common/process/threads/default_action.h"

namespace drover {
namespace {

/// A signal that ends the process ends the wait in vfork(2) as well.
bool has_fatal_signal(pid_t tid) {
  const auto status = ProcStatus::read(tid);
  if (!status) return false;
  const auto set = [&](const char* name) { return status->hexadecimal(name).value_or(0); };
  const SignalMask due =
      (set("SigPnd") | set("ShdPnd")) & ~(set("SigBlk") | set("SigIgn") | set("SigCgt"));
  if (InnerIds::of(tid).pid == 1) return (due & signal_bit(SIGKILL)) != 0;
  for (int signal = 1; signal <= kSignalCount; ++signal) {
    if ((due & signal_bit(signal)) != 0 && default_action(signal) == DefaultAction::kTerminate)
      return true;
  }
  return false;
}

bool release_if_due(const VforkChildren::Family& family) {
  const bool shares_memory = syscall(SYS_kcmp, family.parent, family.child, KCMP_VM, 0, 0) == 0;
  if (shares_memory && !has_fatal_signal(family.parent)) return false;
  static_cast<void>(TracedThread::born_traced(family.parent).detach());  // or it has been killed
  return true;
}

/// Threads that were let go in a call are traced until we end (set_free), and must not wait for us.
void release_others() {
  int status = 0;
  for (pid_t tid = 0; (tid = waitpid(-1, &status, __WALL | WNOHANG)) > 0;)
    static_cast<void>(TracedThread::born_traced(tid).detach_at(Stop::from_wait_status(status)));
}

}  // namespace

void release_vfork_parents(std::vector<VforkChildren::Family> families) {
  constexpr std::chrono::microseconds kLongestPause{20'000};
  for (std::chrono::microseconds pause{100}; !families.empty();
       pause = std::min(2 * pause, kLongestPause)) {
    std::this_thread::sleep_for(pause);
    keep_alive();
    release_others();
    std::erase_if(families, release_if_due);
  }
}

}  // namespace drover
