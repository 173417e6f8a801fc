// The signals that home has sent for a thread of a body, from their arrival to their delivery.
#pragma once

#include <chrono>
#include <csignal>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/signals/signal_mirror.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"

namespace drover {

/// A signal has *arrived* while the thread is in a call or frozen, and is *queued* once it has been
/// sent to the thread. It is sent by tgkill(2), so its siginfo is kept here until its delivery.
class SignalQueue {
 public:
  /// What has become of the signals that interrupted a call.
  struct Interruption {
    bool delivered = false;  ///< one has been queued that the thread does not block
    /// The first that the thread blocks and the call's own mask does not. It has not been queued.
    std::optional<siginfo_t> under_wait_mask;
  };

  /// All outlive this.
  SignalQueue(const Body& body, const BodyThread& thread, const RunState& state,
              ThreadChannel& home, const SignalMirror& mirror)
      : body_(body), thread_(thread), state_(state), home_(home), mirror_(mirror) {}

  /// Takes a signal from home. Asks for a homecoming if too many wait, or some for too long, once
  /// until `forget_flood`.
  Status receive(const SignalMessage& message);
  void forget_flood() {
    flooded_ = false;
    without_backlog_at_ = std::chrono::steady_clock::now();
  }

  bool has_arrived() const { return !arrived_.empty(); }
  /// Queues all that have arrived.
  Status queue_arrived();
  /// The same at the end of a call that they have interrupted. `wait_mask`: the call's own mask.
  Result<Interruption> queue_interrupting(std::optional<SignalMask> wait_mask);
  /// Sends a signal to the thread, or back home if the program blocks it by now.
  Status queue(const siginfo_t& info);
  /// Sends the thread a standard signal of the program's own, which it does not block.
  Status queue_own(const siginfo_t& info);
  /// Whether that is the only one that is queued; to be asked once, before `take_queued`.
  bool is_own_and_alone(int signal);

  /// Whether a queued signal is pending that the thread does not block.
  Result<bool> has_deliverable();
  /// Removes the oldest queued signal of this number: it is being delivered.
  std::optional<siginfo_t> take_queued(int signal);
  /// Forgets the queued signals that are no longer pending. The kernel drops signals that wait when
  /// the program begins to ignore them, and stops at a SIGCONT.
  Status forget_vanished();

  /// All that are queued or have arrived: they go where the body goes.
  std::vector<siginfo_t> undelivered() const;
  /// Takes over what was undelivered where the body was before.
  void adopt(const std::vector<siginfo_t>& signals) {
    arrived_.insert(arrived_.end(), signals.begin(), signals.end());
  }

 private:
  Status acknowledge();
  bool merge_with_waiting(const siginfo_t& info);
  Status notice_flood();

  const Body& body_;
  const BodyThread& thread_;
  const RunState& state_;
  ThreadChannel& home_;
  const SignalMirror& mirror_;
  std::deque<siginfo_t> arrived_;
  std::map<int, std::deque<siginfo_t>> queued_;  // by their numbers
  SignalMask own_ = 0;                           // of those: not from home
  bool flooded_ = false;                         // home knows
  std::chrono::steady_clock::time_point without_backlog_at_ = std::chrono::steady_clock::now();
};

}  // namespace drover
