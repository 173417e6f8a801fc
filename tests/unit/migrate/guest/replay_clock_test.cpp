#include "migrate/guest/journal/replay_clock.h"

#include <gtest/gtest.h>

#include <random>

namespace drover::replay_clock_test {
namespace {

constexpr std::int64_t kMs = 1'000'000, kStart = 5'000 * kMs;
constexpr ClockDistances kDistances{1'700'000'000'000 * kMs};

JournalEntry mark(std::int64_t time, std::int64_t cpu_ns) {
  return {JournalEntry::Kind::kTime, 0, static_cast<std::uint64_t>(cpu_ns), time};
}

/// The CPU time that it takes to get there.
std::int64_t work_for(const JournalEntry& mark) {
  ReplayClock clock(kStart, kDistances);
  std::int64_t used = 0;
  while (!clock.work_towards(mark)) clock.note_cpu(used += kMs);
  return used;
}

TEST(ReplayClock, TakesTheWorkOfAllCpusAgain) {
  EXPECT_EQ(work_for(mark(kStart + 1000 * kMs, 1000 * kMs)), 1000 * kMs);
  EXPECT_EQ(work_for(mark(kStart + 1000 * kMs, 32'000 * kMs)), 32'000 * kMs);
}

TEST(ReplayClock, DoesNotWorkForAsLongAsTheProcessWasStopped) {
  EXPECT_LT(work_for(mark(kStart + 3'600'000 * kMs, 500 * kMs)), 1100 * kMs);
}

TEST(ReplayClock, KeepsTheWorkOfAPostponedMarkButNotItsIdleTime) {
  ReplayClock clock(kStart, kDistances);
  clock.note_cpu(900 * kMs);
  clock.note_taken({JournalEntry::Kind::kAnswer});
  std::int64_t used = 1000 * kMs;
  clock.note_cpu(used);
  JournalEntry next = mark(kStart + 4000 * kMs, 500 * kMs);
  clock.postpone(next);
  EXPECT_EQ(clock.now(), kStart + 3600 * kMs);
  while (!clock.work_towards(next)) clock.note_cpu(used += kMs);
  EXPECT_EQ(used, 1400 * kMs);
}

TEST(ReplayClock, RepeatsTheReadingsOfASingleThreadAlthoughTheClockWasSetBack) {
  ReplayClock clock(kStart, kDistances);
  for (const std::int64_t ms : {7, 9, 2})
    EXPECT_EQ(clock.read(CLOCK_REALTIME, kDistances[0] + ms * kMs), kDistances[0] + ms * kMs);
}

// The model is what a program can check: no clock steps back, and no wait ends before its time.
TEST(ReplayClock, ShowsOneTimeInAnyOrderOfReadingsAndTimeouts) {
  struct Wait {
    clockid_t clock;
    std::int64_t end;
    ReplayClock::Deadline deadline;
  };
  for (unsigned seed = 0; seed < 200; ++seed) {
    std::mt19937 dice(seed);
    const auto some_time = [&] { return static_cast<std::int64_t>(dice() % (20 * kMs)); };
    ReplayClock clock(kStart, kDistances);
    clock.allow_deviation();
    std::int64_t recorded = kStart, used = 0;
    ClockDistances least{};
    std::vector<Wait> waits;
    for (int step = 0; step < 300; ++step) {
      const clockid_t id = dice() % 2 == 0 ? CLOCK_REALTIME : CLOCK_MONOTONIC;
      recorded += some_time() / 8;
      const std::int64_t now = clock.read(
          id, dice() % 3 == 0 ? std::nullopt : std::optional(recorded + kDistances.at(id)));
      ASSERT_GE(now, least.at(id)) << "seed " << seed << ", step " << step;
      least.at(id) = now;
      clock.note_cpu(used += some_time());
      if (dice() % 2 == 0) clock.work_until(recorded + kMs);
      if (dice() % 4 == 0) clock.note_taken(mark(recorded, some_time()));
      if (dice() % 500 == 0) clock.publish();
      const std::int64_t length = some_time();
      const CallTimeout timeout = dice() % 2 == 0
                                      ? CallTimeout{CallTimeout::kSleep, length}
                                      : CallTimeout{CallTimeout::kFutex, now + length, id};
      waits.push_back({id, now + length, clock.deadline_of(timeout)});
      if (dice() % 3 != 0) continue;
      const Wait& over =
          waits.at(waits.size() - 1 - dice() % std::min<std::size_t>(waits.size(), 4));
      clock.note_expired(over.deadline);
      least.at(over.clock) = std::max(least.at(over.clock), over.end);
    }
  }
}

}  // namespace
}  // namespace drover::replay_clock_test
