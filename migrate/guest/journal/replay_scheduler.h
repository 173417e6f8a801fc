// What a replay does while the journal's next entry cannot be taken: it lets time pass, and gives
// threads what they ask for beside the journal (docs/internals/protection.md, "Threads in a
// replay").
//
// Whatever it decides, the body sees one clock, and none of its timeouts comes early by that. The
// order of the remedies serves to make the same execution as the recorded one, as far as possible.
#pragma once

#include "migrate/guest/journal/waiting_threads.h"

namespace drover {

class ReplayScheduler {
 public:
  /// All outlive this.
  ReplayScheduler(const Body& body, StoredJournal& journal, ReplayedAnswers& answers,
                  ReplayClock& clock, WaitingThreads& threads)
      : body_(body), journal_(journal), answers_(answers), clock_(clock), threads_(threads) {}

  // The journal has entries. These say whether they have done something.
  /// What is right whatever the threads that run will do.
  Result<bool> serve();
  /// No thread runs: takes the mildest remedy.
  Result<bool> resolve_stall();
  /// Some run, and may do so for ever while the one that is waited for sleeps.
  Result<bool> resolve_delay();

  /// Whether the call will be answered beside the journal, so that its thread may make another one.
  bool is_extra(std::int32_t tid, const WaitingCall& call);
  /// The latest time at which the next entry may have been recorded.
  std::int64_t horizon() const;

 private:
  /// Where a reading is among the thread's entries.
  enum class Turn : std::uint8_t { kNever, kLate, kSoon };
  using TimerTest = std::function<bool(std::int32_t tid, const ReplayTimer& timer)>;

  Result<bool> pass_time();
  bool take_step_early();
  Result<bool> send_signals();
  Result<bool> skip_towards_mark();
  Result<bool> let_other_thread_step(bool against_its_own);
  Result<bool> end_begun_wait(std::int32_t tid);
  Result<bool> answer_readings(Turn up_to, bool only_monotonic = false);
  Result<bool> expire_first(const TimerTest& may);
  Result<bool> overrun();
  void skip_readings();

  bool wakes_later(std::int32_t tid, const ReplayTimer& timer) const;
  bool can_answer(std::int32_t tid, const WaitingCall& call);
  Turn turn_of(std::int32_t tid, const WaitingCall& call) const;
  std::optional<std::int32_t> first_timer(const TimerTest& may);
  std::int64_t latest_overrun();
  bool is_polled();
  const JournalEntry& next() const { return journal_.entries().front(); }
  /// The next entry may be a logged reading, which has no mark for the time or work before it.
  bool awaits_lone_reader() const { return next().is_reading() && threads_.is_alone(next().tid); }
  bool is_at_mark() const { return next().kind == JournalEntry::Kind::kTime; }

  const Body& body_;
  StoredJournal& journal_;
  ReplayedAnswers& answers_;
  ReplayClock& clock_;
  WaitingThreads& threads_;
  std::uint64_t taken_ = 0;  // entries
  int extra_readings_ = 0;   // since then, or since a timeout
};

}  // namespace drover
