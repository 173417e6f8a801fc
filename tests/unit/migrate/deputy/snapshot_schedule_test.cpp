#include "migrate/deputy/protection/snapshot_schedule.h"

#include <gtest/gtest.h>

#include <vector>

namespace drover::snapshot_schedule_test {

using namespace std::chrono_literals;
using Clock = SnapshotSchedule::Clock;

constexpr Clock::time_point kStart(1h);
constexpr std::uint64_t kSmall = 1 << 20;

/// The seconds at which a process gets its snapshots in an hour. Each pauses it for `pause`, and
/// protects it for `lasts`, as does its departure.
std::vector<std::int64_t> snapshots_of(SnapshotSchedule::Process process, Clock::duration pause,
                                       Clock::duration lasts = 1h) {
  SnapshotSchedule schedule(kStart);
  std::vector<std::int64_t> seconds;
  for (auto now = kStart, last = kStart; now < kStart + 1h; now += 100ms) {
    process.is_protected = now - last < lasts;
    if (!schedule.is_due(process, now)) continue;
    seconds.push_back((now - kStart) / 1s);
    last = now += pause;
    schedule.note_ended({process.bytes, pause, pause, true}, now);
  }
  return seconds;
}

/// Of an hour. The first snapshot is extra, and two can be saved up.
void expect_one_part_in(int parts, std::size_t snapshots, Clock::duration pause) {
  const auto allowed = static_cast<std::size_t>(1h / (parts * pause));
  EXPECT_LE(snapshots, allowed + 3);
  EXPECT_GE(snapshots, allowed * 9 / 10);
}

TEST(SnapshotBudget, AProtectedProcessGetsOneEveryMinuteUnlessItIsIdle) {
  const auto seconds = snapshots_of({kSmall, 0, 5s}, 10ms);
  ASSERT_EQ(seconds.size(), 60U);
  EXPECT_EQ(seconds[0], 10);
  EXPECT_EQ(seconds[1], 70);
  EXPECT_TRUE(snapshots_of({kSmall, 0, 0s}, 10ms).empty());
}

TEST(SnapshotBudget, RoutineOnesTakeASixtieth) {
  expect_one_part_in(60, snapshots_of({kSmall, 0, 5s}, 2s).size(), 2s);
}

TEST(SnapshotBudget, ThoseForADoubtOrALongJournalTakeATwentyFifth) {
  expect_one_part_in(25, snapshots_of({kSmall, 0, 5s}, 200ms, 1s).size(), 200ms);
  expect_one_part_in(25, snapshots_of({kSmall, 65 << 20, 5s}, 200ms).size(), 200ms);
}

TEST(SnapshotBudget, TheyTakeASixtiethAfterThreeInVain) {
  auto seconds = snapshots_of({kSmall, 0, 5s}, 100ms, 0s);
  expect_one_part_in(60, seconds.size(), 100ms);
  seconds.resize(5);
  EXPECT_EQ(seconds, (std::vector<std::int64_t>{2, 4, 7, 13, 19}));
}

TEST(SnapshotBudget, AHopIsFollowedByOneWhateverItCosts) {
  const SnapshotSchedule::Process large{.bytes = std::uint64_t{1} << 34};
  SnapshotSchedule schedule(kStart);
  EXPECT_FALSE(schedule.is_due(large, kStart + 60s));
  schedule.note_hop(kStart + 60s);
  EXPECT_FALSE(schedule.is_due(large, kStart + 60s));
  EXPECT_TRUE(schedule.is_due(large, kStart + 61s));
}

}  // namespace drover::snapshot_schedule_test
