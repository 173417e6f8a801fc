// The threads of a replayed body that wait for their turn in the journal, or for the replay's time.
#pragma once

#include <map>

#include "migrate/guest/journal/replayed_answers.h"
#include "remote-syscall/guest/journal/timed_call.h"
#include "remote-syscall/guest/supervisor/body_supervisor.h"

namespace drover {

/// A call that its supervisor has not been given yet.
struct WaitingCall {
  enum Kind : std::uint8_t {
    kOther,
    kClock,
    kReading,  ///< of something else
    kPoll,
    kOfFiles,  ///< any thread may make it
    kOwnSignal,
  };

  seccomp_notif notification;
  Kind kind = kOther;
  std::uint64_t key = 0;     ///< of its entry, if it may be a reading
  std::uint64_t digest = 0;  ///< of its request, from kPoll on
  std::int64_t since = 0;    ///< by the replay's clock; of a poll: the end of its timeout

  bool is_reading() const { return kind == kClock || kind == kReading; }
  std::optional<PollCall> poll() const {
    return PollCall::of(notification.data.nr, notified_arguments(notification.data));
  }
};

struct ReplayTimer {
  CallTimeout::Kind kind = CallTimeout::kSleep;
  ReplayClock::Deadline deadline;
  bool was_begun = false;  ///< before the image: how much of its length is left is not known
};

class WaitingThreads {
 public:
  /// All outlive this. The threads have not run yet.
  WaitingThreads(Body& body, BodySupervisor& supervisor, ReplayedAnswers& answers,
                 ReplayClock& clock);

  /// By thread.
  std::map<std::int32_t, WaitingCall>& calls() { return calls_; }
  const WaitingCall* call_of(std::int32_t tid) const;
  /// Likewise. A poll has a call, too.
  const std::map<std::int32_t, ReplayTimer>& timers();
  void set_sleep_end(std::int32_t tid, std::int64_t end);

  /// Takes a call from the listener.
  Status receive();
  /// Gives the supervisor a thread's call. False if it has none.
  Result<bool> dispatch(std::int32_t tid);
  /// Answers a reading or a poll that is not the journal's next entry.
  Status answer_out_of_turn(std::int32_t tid);
  /// Sends the signal of a kOwnSignal on the node. False if its target cannot take it now.
  Result<bool> send_signal(std::int32_t tid);
  /// Ends a timer. A poll goes on waiting, as a reading does.
  Status expire(std::int32_t tid, UntimedWait::End end = UntimedWait::End::kTimeout);
  /// If that kReply says that a timeout is over, the replay's time has to have got as far.
  Status before_reply(ByteView payload);
  /// Writes the ClockPage, if the body reads it.
  Status publish_time();
  /// The replay is over: timeouts are the kernel's again, and all calls go to the supervisor.
  Status release();

  /// Whether the thread does nothing until something wakes it.
  bool is_asleep(std::int32_t tid) const;
  /// Whether only the replay can wake any.
  bool are_all_asleep() const { return !run_child() && are_all_asleep_but_children(); }
  bool are_all_asleep_but_children() const;
  bool run_child() const;
  /// Whether all threads but that one are in calls at home.
  bool is_alone(std::int32_t tid) const;
  /// For the log: the last that was dispatched, other than a reading.
  int last_call() const { return last_call_; }

 private:
  WaitingCall describe(const seccomp_notif& call, const CallDecision& decision,
                       const BodyThread& caller) const;
  ReplayTimer& set_timer(std::int32_t tid, const CallTimeout& timeout, bool was_begun);
  Result<bool> dispatch_with(std::int32_t tid, BodyJournal::Execute answer);
  bool is_asleep(const ThreadSupervisor& thread) const;

  Body& body_;
  BodySupervisor& supervisor_;
  ReplayedAnswers& answers_;
  ReplayClock& clock_;
  std::map<std::int32_t, WaitingCall> calls_;
  std::map<std::int32_t, ReplayTimer> timers_;
  std::map<std::int32_t, Registers> in_image_;  // of threads in a call, until we see their first
  std::map<std::int32_t, std::int64_t> sleep_ends_;
  std::map<std::int32_t, ReplayClock::Deadline> at_home_;  // of their latest calls
  std::int64_t published_ = 0;
  int last_call_ = -1;
};

}  // namespace drover
