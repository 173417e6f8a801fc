#include "migrate/guest/journal/replayed_counter.h"

#include <algorithm>

#include "remote-syscall/guest/journal/recorded_inputs.h"

namespace drover {

std::uint64_t ReplayedCounter::read(const BodyThread& thread, std::uint64_t fresh) {
  // A body that has used up all readings has done all the work that they limit.
  if (journal_.has_all_counter_readings() || released_) return fresh;
  const auto count = journal_.counter().at(clock_.now() - late_ns_);
  if (!count || !admit(thread)) {
    released_ = {cpu_ns_of(body_), clock_.recorded_ns()};
    body_.instruction_traps.release_counter();
    return fresh;
  }
  // The replay's time lags a little behind recorded values. A larger step back is another node's.
  constexpr std::uint64_t kMostLag = std::uint64_t{1} << 32;
  told_ = told_ - *count < kMostLag ? told_ + 1 : *count;
  return told_;
}

// The time of an exact replay waits for a recorded reading, but that of a rerun does not. On a
// slower node, a search that begins with that reading would find its time used up.
void ReplayedCounter::note_recorded(std::uint64_t count) {
  told_ = count;
  if (const auto time = journal_.time_of_instruction(count))
    late_ns_ = std::max<std::int64_t>(0, clock_.now() - *time);
}

// By the thread's CPU time: on a crowded node even one that polls gets few readings a second.
bool ReplayedCounter::admit(const BodyThread& thread) {
  constexpr std::uint64_t kEachNs = 2'000'000, kAtOnce = 16;
  const std::uint64_t used_ns = body_.cpu.thread(body_, thread.home_tid).used.runtime;
  std::uint64_t& paid_until_ns = paid_until_ns_[thread.home_tid];
  paid_until_ns = std::max(paid_until_ns, used_ns) + kEachNs;
  return paid_until_ns - used_ns <= kAtOnce * kEachNs;
}

// Idle threads of OpenMP, OpenBLAS and TBB spin by the counter, and take as long as they did. A
// search that the jump of the counter has ended takes no time at all.
Status ReplayedCounter::check_work_done(std::int64_t recorded_ns) const {
  constexpr std::int64_t kOfIdleThreadsNs = 250'000'000;
  if (!released_ || cpu_ns_of(body_) - released_->used_ns + kOfIdleThreadsNs >=
                        (recorded_ns - released_->recorded_ns) / 2)
    return {};
  return refusal("it reads the time stamp counter (RDTSC) too often for its work to be repeated");
}

}  // namespace drover
