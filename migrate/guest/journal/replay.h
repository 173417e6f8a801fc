// Runs a new body from a stored image to the end of its journal (docs/protection.md, "Recovery").
//
// The supervisor handles calls and frames as ever. This gives them to it in the journal's order: a
// thread's call waits until that thread's entry is the next.
#pragma once

#include "migrate/guest/journal/replayed_answers.h"
#include "migrate/guest/mapped_away.h"
#include "remote-syscall/guest/body_supervisor.h"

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

  struct WaitingCall {
    seccomp_notif notification;
    std::optional<std::uint64_t> reading = {};  // the key, if it is one
    bool is_of_clock = false;
    std::optional<std::uint64_t> opening = {};   // the digest, if it may begin a probe
    std::optional<std::uint64_t> transfer = {};  // the digest, if any thread may make it
  };

  // These say whether they have got further.
  Result<bool> step();
  Result<bool> step_in_thread(const JournalEntry& next);
  Result<bool> step_to_reading(const JournalEntry& next);
  Result<bool> dispatch(std::int32_t tid);

  Status apply(const JournalEntry& entry);
  bool is_too_early(const JournalEntry& frame) const;
  Status feed_frame(const JournalEntry& entry);
  void insert_probes();
  Status wait(const OwnedFd& children);
  bool has_next_call() const;
  Status take_call();
  bool is_stalled() const;
  Status give_way();
  Result<bool> let_other_thread_step();
  bool awaits_turn(std::int32_t tid, std::uint64_t reading) const;
  void skip_readings();
  bool can_answer_out_of_turn(const WaitingCall& call) const;
  Status check_limits();
  WaitingCall describe(const seccomp_notif& call, const BodyThread& caller) const;
  bool is_reading_ahead(std::int32_t tid, std::uint64_t key) const;
  void log_divergence() const;

  Body& body_;
  MappedAway& files_;
  SecureChannel& home_;
  ProtectOrder order_;
  BodySupervisor* supervisor_ = nullptr;
  StoredJournal journal_{home_, order_.journal_bytes};
  ReplayedAnswers answers_{body_, journal_};
  std::map<std::int32_t, WaitingCall> waiting_;  // calls, by thread
  std::map<std::int32_t, CpuAccount> cpu_;       // as in the entries
  int last_call_ = -1;

  Clock::time_point began_ = Clock::now();
  Clock::time_point limits_checked_ = began_;

  std::uint64_t taken_ = 0;  // entries, at the last step
  Clock::time_point taken_at_ = began_;
  Clock::time_point gave_way_at_ = began_;
  int stalls_ = 0;  // since one was taken
  int stalls_in_row_ = 0;
  int extra_readings_ = 0;  ///< answered before the next entry
};

}  // namespace drover
