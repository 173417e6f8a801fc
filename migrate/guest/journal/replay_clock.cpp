#include "migrate/guest/journal/replay_clock.h"

#include <algorithm>

namespace drover {
namespace {

/// The longest tick of a kernel. Coarse clocks, and the CPU time of a thread that runs on another
/// CPU, lag by so much.
constexpr std::int64_t kTickNs = 10'000'000;

bool is_coarse(clockid_t clock) {
  return clock == CLOCK_REALTIME_COARSE || clock == CLOCK_MONOTONIC_COARSE;
}

/// The CPU time after which work is taken to be done that has taken so much before.
std::int64_t ample_cpu_ns(std::int64_t recorded_ns) { return 2 * recorded_ns + 5 * kTickNs; }

}  // namespace

std::optional<std::int64_t> ReplayClock::time_of(const JournalEntry& entry) const {
  if (entry.kind == JournalEntry::Kind::kTime) return entry.value;
  if (entry.kind != JournalEntry::Kind::kClock) return std::nullopt;
  const auto clock = static_cast<clockid_t>(entry.data.at(0));
  return is_coarse(clock) ? std::nullopt : std::optional(entry.value - distances_.at(clock));
}

void ReplayClock::note_cpu(std::int64_t used_ns) {
  unspent_ns_ += std::max<std::int64_t>(0, used_ns - used_ns_);
  used_ns_ = std::max(used_ns_, used_ns);
}

// Never faster than the work, or timeouts would come sooner than they did. But a process that was
// stopped for hours does not work for as long.
bool ReplayClock::work_towards(const JournalEntry& mark) {
  if (now_ >= mark.value) return true;
  const auto recorded_ns = static_cast<std::int64_t>(mark.key);
  const std::int64_t span_ns = std::max<std::int64_t>(1, mark.value - marked_);
  const double cpus =
      std::max(1.0, static_cast<double>(recorded_ns) / static_cast<double>(span_ns));
  const auto passed_ns = std::min(
      mark.value - now_, static_cast<std::int64_t>(static_cast<double>(unspent_ns_) / cpus));
  unspent_ns_ -= static_cast<std::int64_t>(static_cast<double>(passed_ns) * cpus);
  now_ = fruitless_ns() > ample_cpu_ns(recorded_ns) ? mark.value : now_ + passed_ns;
  return now_ >= mark.value;
}

// Nobody sees a program poll a published clock, so that never stands still.
void ReplayClock::work_until(std::int64_t time) {
  constexpr int kSlowest = 8;
  const std::int64_t worked_ns = std::exchange(unspent_ns_, 0);
  now_ =
      std::max(now_ + (is_published_ ? worked_ns / kSlowest : 0), std::min(time, now_ + worked_ns));
}

// The marks of a crowded node take more CPU time than they had, and that counts. What was used
// before the last step or frame does not: it may have been other work, on a slower CPU.
void ReplayClock::postpone(JournalEntry& mark) {
  const auto recorded_ns = static_cast<std::int64_t>(mark.key);
  const std::int64_t done_ns = used_ns_ - recorded_ns_ - surplus_at_step_ns_;
  const std::int64_t left_ns = std::clamp<std::int64_t>(recorded_ns - done_ns, 0, recorded_ns);
  mark.key = static_cast<std::uint64_t>(left_ns);
  recorded_ns_ = std::min(recorded_ns_ + recorded_ns - left_ns, INT64_MAX / 4);
  used_at_entry_ns_ = used_ns_;
  unspent_ns_ = 0;
  skip_to(mark.value - left_ns);
  marked_ = std::min(now_, mark.value);
}

void ReplayClock::note_taken(const JournalEntry& entry) {
  used_at_entry_ns_ = used_ns_;
  if (entry.is_step() || entry.kind == JournalEntry::Kind::kFrame) {
    known_ = std::max(known_, marked_);
    surplus_at_step_ns_ = used_ns_ - recorded_ns_;
  }
  if (entry.kind != JournalEntry::Kind::kTime) return;
  marked_ = entry.value;
  skip_to(marked_);
  recorded_ns_ = std::min(recorded_ns_ + static_cast<std::int64_t>(entry.key), INT64_MAX / 4);
  // Published clocks would step back by a smaller one.
  const auto distances = record_at<ClockDistances>(entry.data);
  if (distances && !is_published_) distances_ = *distances;
}

bool ReplayClock::is_behind() const { return used_ns_ > ample_cpu_ns(recorded_ns_); }

std::int64_t ReplayClock::read(clockid_t clock, std::optional<std::int64_t> recorded) {
  const std::int64_t distance = distances_.at(clock);
  if (is_published_ || !recorded) {
    is_exact_ = false;
    shown_ = now_;
    recorded = now_ + distance;
  }
  std::int64_t& told = told_.at(clock);
  told = is_exact_
             ? *recorded
             : std::max({told, *recorded, shown_ + distance - (is_coarse(clock) ? kTickNs : 0)});
  known_ = std::max(known_, told - distance);
  skip_to(known_);
  return told;
}

ReplayClock::Deadline ReplayClock::deadline_of(const CallTimeout& timeout) const {
  if (!timeout.until && !is_published_) return {known_ + timeout.ns, now_ + timeout.ns};
  const std::int64_t end = timeout.until ? timeout.ns - distances_.at(*timeout.until)
                                         : now_ + ClockPage::kLeadNs + timeout.ns;
  return {end, end};
}

void ReplayClock::note_expired(const Deadline& deadline) {
  shown_ = std::max(shown_, deadline.earliest);
  known_ = std::max(known_, deadline.earliest);
  skip_to(known_);
}

}  // namespace drover
