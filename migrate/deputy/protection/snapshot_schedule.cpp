#include "migrate/deputy/protection/snapshot_schedule.h"

#include <algorithm>
#include <utility>

namespace drover {
namespace {

/// Snapshots take one part in so many of the time of a process that is protected, and of one that
/// needs them to be.
constexpr int kRoutineShare = 60, kUrgentShare = 25;
/// Writes wait for snapshots during one part in so many of its time.
constexpr int kHoldingShare = 20;
constexpr std::chrono::seconds kFirstRoutine{10}, kRoutinePeriod{60};
constexpr std::chrono::milliseconds kLeastCost{10};
/// One that protects for less was in vain.
constexpr std::chrono::milliseconds kWorthwhile{200};
constexpr std::uint64_t kLeastLongJournal = 64 << 20, kJournalPerImage = 8;
/// What a process with a doubt may send, however little it has worked.
constexpr std::uint64_t kFreeBytes = 4 << 20;
/// While it waits, it earns as much as one that has this part of a CPU.
constexpr int kLeastCpuShare = 8;
/// No more work is put at stake to save bytes.
constexpr std::chrono::minutes kLongestEarning{30};
/// A journal may arrive only with each heartbeat.
constexpr std::chrono::milliseconds kQuiet{1500};
/// Who has waited so long is likely to wait on, and stays protected meanwhile.
constexpr std::chrono::seconds kDormant{10};
/// Who has worked so long is likely to work on, and to earn what it owes.
constexpr std::chrono::minutes kLongLived{1};

/// A busy CPU earns about a thousandth of a gigabit link.
std::uint64_t earned_by(std::chrono::nanoseconds work) {
  constexpr std::uint64_t kBytesPerMillisecond = 150;
  return static_cast<std::uint64_t>(
             std::max<std::int64_t>(0, work / std::chrono::milliseconds(1))) *
         kBytesPerMillisecond;
}

}  // namespace

bool SnapshotSchedule::is_due(const Process& process, Clock::time_point now) {
  const bool is_protected = process.lack == Lack::kNone;
  if (!is_judged_ && (!is_protected || now - last_ >= kWorthwhile)) {
    is_judged_ = true;
    in_vain_ = is_protected ? 0 : in_vain_ + 1;
  }
  if (std::exchange(journal_bytes_, process.journal_bytes) != journal_bytes_) changed_ = now;
  work_ = process.work;
  if (now < urgent_from_) return false;
  const bool is_long =
      process.journal_bytes > std::max(kLeastLongJournal, kJournalPerImage * process.bytes);
  if (is_long && !has_failed_) return true;
  if (is_protected) return is_routine(process, now);
  if (process.lack == Lack::kImage || process.needs_protection) return is_urgent(process, now);
  const auto quiet = now - changed_;
  if (process.lack == Lack::kLasting && quiet < kQuiet) return is_routine(process, now);
  // The longer the journal of several threads is, the likelier its replay fails. That would cost
  // the process, where a protected one only repeats more work.
  if (process.lack == Lack::kRecurring && has_waited(kRoutinePeriod, process, now)) return true;
  // One that is likely to protect for good is earned afterwards.
  const bool is_promising =
      (process.lack == Lack::kEvent && in_vain_ == 0 && earlier_work_ + work_ >= kLongLived) ||
      quiet >= kDormant || process.has_burst_ended;
  const std::uint64_t bytes = is_promising ? 0 : expected_bytes(process.bytes);
  return is_urgent(process, now) && may_send(bytes, now);
}

// One that would come home without may spend some seconds' share in advance: its threads often
// write at about the same time.
bool SnapshotSchedule::affords_holding_write(const Process& process, bool is_needed,
                                             Clock::time_point now) const {
  constexpr std::chrono::seconds kAdvance{10};
  const auto cost = std::max(last_held_, expected_cost(process.bytes));
  if (has_failed_ && !is_needed) return false;
  if (is_needed) return holding_paid_at_ + kHoldingShare * cost <= now + kAdvance;
  return holding_paid_at_ + kHoldingShare * cost <= now && now >= urgent_from_ &&
         may_send(expected_bytes(process.bytes), now);
}

void SnapshotSchedule::note_held_write(Clock::duration held, Clock::time_point now) {
  constexpr std::chrono::seconds kSavedUp{30};
  last_held_ = held;
  holding_paid_at_ =
      std::max(holding_paid_at_, now - std::max<Clock::duration>(kSavedUp, kHoldingShare * held)) +
      kHoldingShare * held;
}

// What has not been sent before is taken to go at a gigabit per second.
SnapshotSchedule::Clock::duration SnapshotSchedule::expected_cost(std::uint64_t bytes) const {
  constexpr std::uint64_t kNanosecondsPerByte = 8;
  return cost_ + std::chrono::nanoseconds(growth(bytes) * kNanosecondsPerByte);
}

// What was not used lately pays for two more.
void SnapshotSchedule::note_ended(const Outcome& outcome, Clock::time_point now) {
  const auto pause = std::min(outcome.pause, outcome.duration);
  cost_ = std::max<Clock::duration>(kLeastCost, pause + (outcome.duration - pause) / 4);
  urgent_from_ = std::max(urgent_from_, now - 2 * kUrgentShare * cost_) + kUrgentShare * cost_;
  last_ = now;
  all_sent_bytes_ += outcome.sent_bytes;
  if (outcome.is_stored) {
    bytes_ = outcome.bytes;
    last_sent_bytes_ = outcome.sent_bytes;
    earlier_work_ += std::exchange(work_, {});
  }
  has_failed_ = !outcome.is_stored;
  has_hopped_ = is_judged_ = false;
}

void SnapshotSchedule::note_hop(Clock::time_point now) {
  urgent_from_ = now + std::chrono::seconds(1);
  has_hopped_ = is_judged_ = true;
  in_vain_ = 0;
}

bool SnapshotSchedule::is_urgent(const Process& process, Clock::time_point now) const {
  if (has_hopped_) return true;
  const auto age = now - last_;
  const auto cost = expected_cost(process.bytes);
  if (are_in_vain()) return age >= kRoutineShare * cost && (!has_failed_ || age >= kFirstRoutine);
  // Most of the first one is hoped to be sent while it runs.
  return cost_ != Clock::duration() || process.needs_protection || age >= kUrgentShare * cost / 4;
}

bool SnapshotSchedule::is_routine(const Process& process, Clock::time_point now) const {
  constexpr std::uint64_t kOfIdleProcess = 4096;
  const bool is_idle =
      process.work < std::chrono::seconds(1) && process.journal_bytes < kOfIdleProcess;
  const auto period = cost_ == Clock::duration() || has_failed_ ? kFirstRoutine : kRoutinePeriod;
  return !is_idle && has_waited(period, process, now) &&
         has_earned(expected_bytes(process.bytes), now);
}

bool SnapshotSchedule::has_waited(Clock::duration period, const Process& process,
                                  Clock::time_point now) const {
  return now - last_ >= std::max(period, kRoutineShare * expected_cost(process.bytes));
}

bool SnapshotSchedule::has_earned(std::uint64_t bytes, Clock::time_point now) const {
  return now - last_ >= kLongestEarning ||
         all_sent_bytes_ + bytes <= earned_by(earlier_work_ + work_);
}

bool SnapshotSchedule::may_send(std::uint64_t bytes, Clock::time_point now) const {
  const std::uint64_t free_bytes = std::max(kFreeBytes, earned_by((now - began_) / kLeastCpuShare));
  return all_sent_bytes_ + bytes <= free_bytes || has_earned(bytes, now);
}

std::uint64_t SnapshotSchedule::expected_bytes(std::uint64_t bytes) const {
  constexpr std::uint64_t kUsualCompression = 3;
  return last_sent_bytes_ + growth(bytes) / kUsualCompression;
}

std::uint64_t SnapshotSchedule::growth(std::uint64_t bytes) const {
  constexpr std::uint64_t kMostBytes = std::uint64_t{1} << 44;
  return std::min(bytes - std::min(bytes, bytes_), kMostBytes);
}

}  // namespace drover
