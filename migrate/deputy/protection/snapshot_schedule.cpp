#include "migrate/deputy/protection/snapshot_schedule.h"

#include <algorithm>

namespace drover {
namespace {

/// Snapshots take one part in so many of the time of a process that is protected, and of one that
/// needs them to be.
constexpr int kRoutineShare = 60, kUrgentShare = 25;
constexpr std::chrono::seconds kFirstRoutine{10}, kRoutinePeriod{60};
constexpr std::chrono::milliseconds kLeastCost{10};
/// One that protects for less was in vain.
constexpr std::chrono::milliseconds kWorthwhile{200};
constexpr std::uint64_t kLeastLongJournal = 64 << 20, kJournalPerImage = 8;

}  // namespace

bool SnapshotSchedule::is_due(const Process& process, Clock::time_point now) {
  const auto age = now - last_;
  if (!is_judged_ && (!process.is_protected || age >= kWorthwhile)) {
    is_judged_ = true;
    in_vain_ = process.is_protected ? 0 : in_vain_ + 1;
  }
  const bool is_first = cost_ == Clock::duration();
  const auto cost = expected_cost(process.bytes);
  if (!process.is_protected && now >= urgent_from_) {
    if (has_hopped_) return true;
    // Most of the first one is hoped to be sent while it runs.
    if (!are_in_vain())
      return !is_first || process.needs_protection || age >= kUrgentShare * cost / 4;
    // The shorter a journal with a doubt is, the likelier its replay succeeds.
    return age >= kRoutineShare * cost && (!has_failed_ || age >= kFirstRoutine);
  }
  const bool is_long =
      process.journal_bytes > std::max(kLeastLongJournal, kJournalPerImage * process.bytes);
  if (is_long && now >= urgent_from_ && !has_failed_) return true;
  constexpr std::uint64_t kOfIdleProcess = 4096;
  const bool is_idle =
      process.work < std::chrono::seconds(1) && process.journal_bytes < kOfIdleProcess;
  const auto period = is_first || has_failed_ ? kFirstRoutine : kRoutinePeriod;
  return !is_idle && age >= std::max<Clock::duration>(period, kRoutineShare * cost);
}

bool SnapshotSchedule::are_frequent() const {
  return !are_in_vain() || (!has_failed_ && kRoutineShare * cost_ < kFirstRoutine);
}

// What has not been sent before is taken to go at a gigabit per second.
SnapshotSchedule::Clock::duration SnapshotSchedule::expected_cost(std::uint64_t bytes) const {
  constexpr std::uint64_t kMostBytes = std::uint64_t{1} << 44, kNanosecondsPerByte = 8;
  const std::uint64_t grown = std::min(bytes - std::min(bytes, bytes_), kMostBytes);
  return cost_ + std::chrono::nanoseconds(grown * kNanosecondsPerByte);
}

// What was not used lately pays for two more.
void SnapshotSchedule::note_ended(const Outcome& outcome, Clock::time_point now) {
  const auto pause = std::min(outcome.pause, outcome.duration);
  cost_ = std::max<Clock::duration>(kLeastCost, pause + (outcome.duration - pause) / 4);
  urgent_from_ = std::max(urgent_from_, now - 2 * kUrgentShare * cost_) + kUrgentShare * cost_;
  last_ = now;
  if (outcome.is_stored) bytes_ = outcome.bytes;
  has_failed_ = !outcome.is_stored;
  has_hopped_ = is_judged_ = false;
}

void SnapshotSchedule::note_hop(Clock::time_point now) {
  urgent_from_ = now + std::chrono::seconds(1);
  has_hopped_ = is_judged_ = true;
  in_vain_ = 0;
}

}  // namespace drover
