// The threads of a rerun, as far as they depend on home: takes their requests in place of the
// deputy, gives them the answers of RerunCalls and RerunWaits, and sends them the recorded signals.
#pragma once

#include "migrate/guest/arrival/mapped_away.h"
#include "migrate/guest/journal/waiting_threads.h"
#include "migrate/guest/rerun/rerun_waits.h"

namespace drover {

class RerunThreads {
 public:
  /// All outlive this.
  struct Parts {
    Body& body;
    BodySupervisor& supervisor;
    MappedAway& mapped;
    StoredJournal& journal;
    ReplayedAnswers& answers;
    WaitingThreads& waiting;
    ReplayClock& timeouts;
    const RerunClock& clock;
    SettledProcess& process;
    Obligations& obligations;
    RerunCalls& calls;
  };

  explicit RerunThreads(const Parts& parts) : parts_(parts) {}

  /// Lets the threads run.
  Status start();
  /// Does all that can be done now, and says whether there was anything. `is_stalled`: no thread
  /// runs.
  Result<bool> serve(bool is_stalled);

  /// The earliest time at which that may do more, as of its last call.
  std::int64_t wakes_at() const { return wakes_at_; }
  /// Whether a thread is held in a call that would not have waited at home.
  bool holds_a_thread() const;
  /// Whether each thread can go on in another body, and no signal of theirs is on its way.
  bool are_settled() const;
  /// Makes registers that were taken of a thread those with which it goes on in another body.
  Status show_in_image(ThreadSupervisor& thread, Registers& registers);
  void log_calls() const;

 private:
  Result<bool> start_late_threads(bool is_stalled);
  Result<bool> dispatch_calls();
  Result<bool> take_requests();
  Status take_call(const ReplayedAnswers::Request& request);
  Result<bool> take_barrier(const ReplayedAnswers::Request& request);
  Status answer_mask(const ReplayedAnswers::Request& request);
  Result<bool> pass_own_step();
  Result<bool> answer_calls(bool is_stalled);
  MaybeAnswer answer_of(OpenCall& call, bool is_stalled);
  Status reply(std::int32_t tid, const RerunAnswer& answer);

  Result<bool> send_own_signals();
  Result<bool> send_recorded_signal(bool is_stalled);
  ThreadSupervisor* taker_of(const SignalMessage& message, const RecordedStep* signal);
  Status send_signal(ThreadSupervisor& thread, SignalMessage message, const RecordedStep* signal);

  Parts parts_;
  RerunWaits waits_{parts_.calls, parts_.obligations, parts_.process, parts_.clock};
  std::map<std::int32_t, OpenCall> open_;  // by thread
  std::list<SignalMessage> own_signals_;
  std::map<std::int32_t, std::size_t> late_threads_;  // not started yet, with their first step
  std::int64_t wakes_at_ = INT64_MAX;
};

}  // namespace drover
