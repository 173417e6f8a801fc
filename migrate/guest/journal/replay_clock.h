// The time of a replay (docs/internals/protection.md, "Time in a replay"): all that the body reads
// of clocks, and all of its timeouts, go by it. It advances as the body works, and never by the
// node's clock.
//
// Times are nanoseconds of CLOCK_MONOTONIC, unless a clock is named.
#pragma once

#include <optional>

#include "migrate/journal/messages.h"
#include "remote-syscall/guest/body/clock_page.h"
#include "remote-syscall/guest/journal/timed_call.h"

namespace drover {

class ReplayClock {
 public:
  /// A replay may come to a wait later than the lost body did, so one with a length has two ends.
  struct Deadline {
    std::int64_t earliest = 0;  ///< before which the program could tell that it was cut short
    std::int64_t due = 0;
  };

  /// `used_ns`: the CPU time that it has taken to build the body.
  ReplayClock(std::int64_t start, const ClockDistances& distances, std::int64_t used_ns = 0)
      : now_(start),
        marked_(start),
        known_(start),
        distances_(distances),
        used_ns_(used_ns),
        used_at_entry_ns_(used_ns),
        recorded_ns_(used_ns) {}

  std::int64_t now() const { return now_; }
  /// Of the last mark.
  std::int64_t marked() const { return marked_; }
  const ClockDistances& distances() const { return distances_; }
  /// Of a mark, or a reading of a clock that is not coarse.
  std::optional<std::int64_t> time_of(const JournalEntry& entry) const;

  /// The body has used so much CPU time in all. What is new is for the next of the two following.
  void note_cpu(std::int64_t used_ns);
  /// Whether the time of the mark has come.
  bool work_towards(const JournalEntry& mark);
  void work_until(std::int64_t time);
  /// For time that no work has to fill.
  void skip_to(std::int64_t time) { now_ = std::max(now_, time); }
  /// A step is taken before this, the next mark. Only the time that the lost body has not worked
  /// in passes now; the mark keeps the CPU time that is still to be used.
  void postpone(JournalEntry& mark);
  /// To be called for each entry.
  void note_taken(const JournalEntry& entry);
  /// Whether the body has used far more CPU time than the lost one had by now.
  bool is_behind() const;
  /// What the lost one had used by the last mark.
  std::int64_t recorded_ns() const { return recorded_ns_; }
  /// CPU time since the last entry.
  std::int64_t fruitless_ns() const { return used_ns_ - used_at_entry_ns_; }

  /// What the program is told of a clock, if it repeats a reading with that value, or makes a new
  /// one.
  std::int64_t read(clockid_t clock, std::optional<std::int64_t> recorded);
  Deadline deadline_of(const CallTimeout& timeout) const;
  void note_expired(const Deadline& deadline);

  /// The body may do otherwise than it has, so a recorded value may be too early for it.
  void allow_deviation() { is_exact_ = false; }
  /// From now on the body reads a ClockPage.
  void publish() { is_published_ = true, is_exact_ = false; }
  bool is_published() const { return is_published_; }

 private:
  std::int64_t now_;
  std::int64_t marked_;
  std::int64_t known_;      // no call that begins now has begun before this in the lost body
  std::int64_t shown_ = 0;  // to the program, by other things than recorded readings
  ClockDistances distances_;
  ClockDistances told_{};  // the last reading of each clock
  bool is_exact_ = true;
  bool is_published_ = false;

  std::int64_t used_ns_;
  std::int64_t unspent_ns_ = 0;
  std::int64_t used_at_entry_ns_;
  std::int64_t recorded_ns_;             // CPU time, by the marks so far
  std::int64_t surplus_at_step_ns_ = 0;  // used beyond that, at the last step or frame
};

}  // namespace drover
