// Runs a new body from a stored image to the end of its journal (docs/internals/protection.md,
// "Recovery").
//
// The supervisor handles calls and frames as ever. This gives them to it in the journal's order: a
// thread's call waits until that thread's entry is the next.
#pragma once

#include "migrate/guest/arrival/mapped_away.h"
#include "migrate/guest/journal/replay_scheduler.h"
#include "remote-syscall/guest/supervisor/body_supervisor.h"

namespace drover {

class Replay {
 public:
  /// From now on it is the body's journal, and taps the channel. The references outlive it.
  Replay(Body& body, MappedAway& files, SecureChannel& home, const ProtectOrder& order);
  Replay(const Replay&) = delete;
  Replay& operator=(const Replay&) = delete;
  ~Replay();

  /// The body runs on afterwards, up to its next calls. `children` is a signalfd(2) of SIGCHLD.
  Status run(BodySupervisor& supervisor, const OwnedFd& children, const SignOfLife& alive);
  /// Home has committed, and a recorder has taken over: passes on what the threads have asked for
  /// beyond the journal.
  Status hand_over();

 private:
  using Clock = std::chrono::steady_clock;
  using Kind = JournalEntry::Kind;

  Status start();
  Status take_turn(const OwnedFd& children);
  // These say whether they have got further.
  Result<bool> step();
  Result<bool> step_in_thread(const JournalEntry& next);
  Result<bool> step_to_reading(const JournalEntry& next);
  Result<bool> try_call(const JournalEntry& step, const WaitingCall& call);
  Result<bool> wait(const OwnedFd& children);
  Result<bool> look_for_stall();

  Status apply(const JournalEntry& entry);
  bool awaits_instruction() const;
  bool is_too_early(const JournalEntry& frame) const;
  Status feed_frame(const JournalEntry& entry);
  Status check_limits();
  bool is_stuck();
  void log_divergence();

  Body& body_;
  MappedAway& files_;
  SecureChannel& home_;
  ProtectOrder order_;
  BodySupervisor* supervisor_ = nullptr;
  ReplayClock clock_;
  StoredJournal journal_{home_, order_, clock_};
  ReplayedAnswers answers_{body_, journal_, clock_};
  std::optional<WaitingThreads> threads_;
  std::optional<ReplayScheduler> scheduler_;
  std::map<std::int32_t, CpuAccount> cpu_;  // as in the entries

  Clock::time_point began_ = Clock::now();
  Clock::time_point limits_checked_ = began_;
  Clock::time_point went_on_at_ = began_;
  std::uint64_t taken_ = 0;  // entries, when the limits were checked
  std::int64_t cpu_at_taken_ns_ = 0;
  std::int64_t own_cpu_at_start_ns_ = 0;
  std::int64_t body_cpu_ns_ = 0;
  int idle_checks_ = 0;      // in a row: no entry was taken, and no thread has run
  bool skips_rest_ = false;  // of the marks and readings
  int events_ = 0;           // since the last look for a stall
  int stalls_ = 0;           // in a row, without a remedy
};

}  // namespace drover
