// The deputy's part in moves of a process that has a child of vfork(2).
#include "migrate/deputy/vfork_parents.h"

#include <linux/kcmp.h>
#include <poll.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <thread>

#include "common/keepalive.h"
#include "common/process/default_action.h"
#include "common/process/proc_status.h"
#include "migrate/deputy/deputy.h"

namespace drover {
namespace {

/// Most children need a few dozen round trips.
constexpr std::chrono::seconds kChildPatience{2};

/// A signal that ends the process ends the wait in vfork(2) as well.
bool has_fatal_signal(pid_t tid) {
  const auto status = ProcStatus::read(tid);
  if (!status) return false;
  const auto set = [&](const char* name) { return status->hexadecimal(name).value_or(0); };
  const SignalMask due =
      (set("SigPnd") | set("ShdPnd")) & ~(set("SigBlk") | set("SigIgn") | set("SigCgt"));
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

/// Before a hop, which takes no child along: serves on until there is none, but not for long.
Status Deputy::await_children() {
  const auto deadline = std::chrono::steady_clock::now() + kChildPatience;
  VforkChildren& children = server_->children();
  children.set_awaited(true);
  Status served;
  while (served && !done() && !children.empty() && std::chrono::steady_clock::now() < deadline)
    served = serve_children();
  children.set_awaited(false);
  return served;
}

Status Deputy::serve_children() {
  DROVER_CHECK(beat());
  pollfd ready{channel_->poll_fd(), channel_->poll_events(), 0};
  if (!busy_ && poll(&ready, 1, 1) > 0) guest_has_more_ = true;
  DROVER_CHECK(serve_body_frames());
  if (done()) return {};
  DROVER_CHECK(server_->look());
  const auto event = server_->take_event();
  return event ? on_event(*event) : Status{};
}

}  // namespace drover
