// When a protected process gets a snapshot. What one costs it is the pause, and a quarter of the
// time in which it runs while its pages are sent. What it costs home is its bytes, which the
// process has to earn by its work.
#pragma once

#include <chrono>
#include <cstdint>

namespace drover {

class SnapshotSchedule {
 public:
  using Clock = std::chrono::steady_clock;

  /// The process has just left.
  explicit SnapshotSchedule(Clock::time_point now)
      : began_(now), last_(now), changed_(now), urgent_from_(now + kFirstUrgent) {}

  /// Why a process is unprotected.
  enum class Lack : std::uint8_t {
    kNone,
    kImage,
    kEvent,      ///< a doubt that need not come again, as by a signal
    kRecurring,  ///< one that its calls bring back; but a short journal makes a replay likelier
    kLasting,    ///< as JournalHead::is_lasting
  };

  struct Process {
    std::uint64_t bytes = 0;          ///< of its memory
    std::uint64_t journal_bytes = 0;  ///< with the frames that home has sent
    std::chrono::nanoseconds work{};  ///< CPU time since its image
    Lack lack = Lack::kNone;
    bool needs_protection = false;  ///< it would come home without
    bool has_burst_ended = false;   ///< of barriers, for which several threads may have raced
  };
  /// To be asked several times a second.
  bool is_due(const Process& process, Clock::time_point now);
  Clock::duration expected_cost(std::uint64_t bytes) const;
  /// Whether a write may wait for one. `is_needed`: the process would come home without.
  bool affords_holding_write(const Process& process, bool is_needed, Clock::time_point now) const;
  void note_held_write(Clock::duration held, Clock::time_point now);

  struct Outcome {
    std::uint64_t bytes = 0;  ///< as in Process
    Clock::duration pause{};
    Clock::duration duration{};
    bool is_stored = false;
    std::uint64_t sent_bytes = 0;
  };
  void note_ended(const Outcome& outcome, Clock::time_point now);
  /// It has no image, and gets one soon whatever that costs.
  void note_hop(Clock::time_point now);

  /// Snapshots fail, or protect it only for a moment.
  bool are_in_vain() const { return in_vain_ >= kMostInVain; }

 private:
  /// Most processes of a build are over by then.
  static constexpr std::chrono::seconds kFirstUrgent{2};
  static constexpr int kMostInVain = 3;

  bool is_urgent(const Process& process, Clock::time_point now) const;
  bool is_routine(const Process& process, Clock::time_point now) const;
  /// For that period since the last one, and for as long as the routine share of its time demands.
  bool has_waited(Clock::duration period, const Process& process, Clock::time_point now) const;
  /// Whether it has earned the bytes of its snapshots so far, and so many more.
  bool has_earned(std::uint64_t bytes, Clock::time_point now) const;
  bool may_send(std::uint64_t bytes, Clock::time_point now) const;
  std::uint64_t expected_bytes(std::uint64_t bytes) const;
  std::uint64_t growth(std::uint64_t bytes) const;

  Clock::time_point began_;
  Clock::time_point last_;     // one has ended, or the process has left
  Clock::time_point changed_;  // its journal
  Clock::time_point urgent_from_;
  Clock::time_point holding_paid_at_ = began_;  // the writes that were held so far
  Clock::duration last_held_{};
  Clock::duration cost_{};  // of the last one; 0: there was none
  std::uint64_t bytes_ = 0;
  std::uint64_t journal_bytes_ = 0;
  std::uint64_t last_sent_bytes_ = 0;
  std::uint64_t all_sent_bytes_ = 0;
  std::chrono::nanoseconds work_{};  // since its image
  std::chrono::nanoseconds earlier_work_{};
  bool has_hopped_ = false;
  bool has_failed_ = false;
  bool is_judged_ = true;  // whether the last one was in vain
  int in_vain_ = 0;        // in a row
};

}  // namespace drover
