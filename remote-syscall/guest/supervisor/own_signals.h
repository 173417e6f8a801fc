// Signals that a thread of a body sends to itself or another one (tgkill(2), tkill(2)), as Go does
// to preempt goroutines: those that are handled at once need not go by way of home.
//
// All others do, so that what is pending is pending in P, and home's kernel applies default
// actions, counts realtime signals, and ends the call that the target may be in there.
#pragma once

#include <chrono>
#include <list>

#include "remote-syscall/guest/shortcuts/shortcut.h"
#include "remote-syscall/guest/supervisor/thread_supervisor.h"

namespace drover {

/// What a tgkill(2) or tkill(2) of the program's sends.
siginfo_t own_signal(const Body& body, const HeldCall& call);

/// What it holds back are the masks of those signals' handlers (SignalMirror). It is to be flushed
/// before all that others can see, for they may answer with a signal.
class OwnSignals final : public Shortcut {
 public:
  /// For so long at most, a signal from outside may stop or kill a process although such a handler
  /// blocks it: as if it had come before the handler, which has done nothing yet that shows.
  static constexpr std::chrono::milliseconds kMostUntold{10};
  /// A call that has taken longer is taken to be blocked.
  static constexpr std::chrono::milliseconds kBriefCall{30};

  /// Both outlive this.
  OwnSignals(const Body& body, std::list<ThreadSupervisor>& threads)
      : body_(body), threads_(threads) {}

  /// Whether `answer` would send it.
  bool can_answer(const HeldCall& call) const;
  /// Whether it would soon: the target is in a call that does not wait for others, as a rule.
  bool can_answer_soon(const HeldCall& call) const;
  /// Null unless the call sends a thread of the body a signal that is only handled.
  ThreadSupervisor* target_of(const HeldCall& call) const;

  Result<ShortAnswer> answer(const HeldCall& call) override;
  Status flush() override;
  std::optional<Clock::time_point> due() const override;
  Status on_due() override { return flush(); }

 private:
  bool is_only_handled(int signal) const;

  const Body& body_;
  std::list<ThreadSupervisor>& threads_;
};

}  // namespace drover
