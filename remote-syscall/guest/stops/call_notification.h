// The seccomp notification of a thread's latest call, and the ways to answer it
// (seccomp_unotify(2)).
//
// As a rule only SIGKILL ends the wait for a notification that has been received
// (SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV). The kernel's freezer, which runs before a suspend and
// before Xen saves or migrates a DomU, cannot freeze a thread in that wait. It does freeze the
// supervisor, so no answer comes, and the suspend fails (try_to_freeze_tasks in
// kernel/power/process.c).
//
// So a freezable body's filter lacks that flag. Then the freezer ends the wait, the call is
// notified anew after the thaw, and an answer can be lost although its ioctl succeeds
// (seccomp_do_user_notification in kernel/seccomp.c). A call that runs in the body is simply let
// through again. All others are answered in a ptrace stop, which is frozen as it is, and costs some
// microseconds (ThreadControl::hold_in_call).
#pragma once

#include <linux/seccomp.h>

#include <cstdint>

#include "remote-syscall/guest/body/held_call.h"
#include "remote-syscall/guest/threads/run_state.h"

namespace drover {

/// A signal takes a thread of a freezable body out of its call, which it makes again later.
bool still_waits(const Body& body, const seccomp_notif& notification);

/// A thread that makes call after call and its supervisor take turns, and do so fastest on one CPU:
/// the kernel then wakes each on the other's (SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP in
/// kernel/seccomp.c, since Linux 6.6). That is off while several threads make calls, which would
/// all be drawn to one CPU.
class SynchronousWakeUps {
 public:
  void note_call(const OwnedFd& listener, const seccomp_notif& notification);

 private:
  static constexpr int kCallsInARow = 4;

  std::uint32_t caller_ = 0;
  int in_a_row_ = 0;  // of the caller's, up to kCallsInARow
};

class CallNotification {
 public:
  /// All outlive this.
  CallNotification(const Body& body, const BodyThread& thread, RunState& state)
      : body_(body), thread_(thread), state_(state) {}

  /// The thread has made a new call: the functions below are about that one from now on.
  void begin(const seccomp_notif& notification) {
    id_ = notification.id;
    call_ = notification.data;
  }
  /// The thread has left its wait and is stopped, in the call or about to make it again: gives it
  /// the registers that it has in the call.
  Status place_in_call() const;

  /// Ends the call with `result`, a negative errno or restart code if it fails. The thread runs on,
  /// whether it has waited in the kernel or in a stop. No error if it has been killed.
  Status answer(std::int64_t result);
  /// Has the body's kernel execute the call.
  Status let_through() const;

  /// To be called before `answer` if something has woken the thread. It goes on to wait, for
  /// nothing but the answer and SIGKILL; but kernels before 6.18 and the stable releases of October
  /// 2025 lose an answer that comes before it does, and make the call again ("seccomp: Fix a race
  /// with WAIT_KILLABLE_RECV if the tracer replies too fast").
  void await_firm_wait() const;

 private:
  Status answer_stopped(std::int64_t result) const;

  const Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  std::uint64_t id_ = 0;
  seccomp_data call_{};
};

}  // namespace drover
