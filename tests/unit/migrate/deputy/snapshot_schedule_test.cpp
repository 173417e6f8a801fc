#include "migrate/deputy/protection/snapshot_schedule.h"

#include <gtest/gtest.h>

#include <vector>

namespace drover::snapshot_schedule_test {

using namespace std::chrono_literals;
using Clock = SnapshotSchedule::Clock;
using Lack = SnapshotSchedule::Lack;

constexpr Clock::time_point kStart(1h);
constexpr std::uint64_t kSmall = 1 << 20;

/// The seconds at which a process gets its snapshots in an hour. Each pauses it for `pause`, and
/// protects it for `lasts`, as does its departure; then it has the lack of `process`.
std::vector<std::int64_t> snapshots_of(SnapshotSchedule::Process process, Clock::duration pause,
                                       Clock::duration lasts = 1h) {
  const Lack lack = process.lack;
  SnapshotSchedule schedule(kStart);
  std::vector<std::int64_t> seconds;
  for (auto now = kStart, last = kStart; now < kStart + 1h; now += 100ms) {
    process.lack = now - last < lasts ? Lack::kNone : lack;
    if (!schedule.is_due(process, now)) continue;
    seconds.push_back((now - kStart) / 1s);
    last = now += pause;
    schedule.note_ended({process.bytes, pause, pause, true}, now);
  }
  return seconds;
}

/// The same for a process that has a whole CPU and makes calls. A third of its bytes are sent.
std::vector<std::int64_t> snapshots_of_busy(std::uint64_t bytes, Lack lack) {
  SnapshotSchedule schedule(kStart);
  std::vector<std::int64_t> seconds;
  std::uint64_t journal_bytes = 0;
  for (auto now = kStart, last = kStart; now < kStart + 1h; now += 100ms) {
    if (!schedule.is_due({bytes, ++journal_bytes, now - last, lack}, now)) continue;
    seconds.push_back((now - kStart) / 1s);
    last = now;
    schedule.note_ended({bytes, 10ms, 10ms, true, bytes / 3}, now);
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
  expect_one_part_in(25, snapshots_of({kSmall, 0, 5s, Lack::kEvent}, 200ms, 1s).size(), 200ms);
  expect_one_part_in(25, snapshots_of({kSmall, 65 << 20, 5s}, 200ms).size(), 200ms);
}

TEST(SnapshotBudget, TheyTakeASixtiethAfterThreeInVain) {
  auto seconds = snapshots_of({kSmall, 0, 5s, Lack::kRecurring}, 100ms, 0s);
  expect_one_part_in(60, seconds.size(), 100ms);
  seconds.resize(5);
  EXPECT_EQ(seconds, (std::vector<std::int64_t>{2, 4, 7, 13, 19}));
}

TEST(SnapshotBudget, TheirBytesAreEarnedFirst) {
  for (const Lack lack : {Lack::kNone, Lack::kLasting}) {
    const auto seconds = snapshots_of_busy(90'000'000, lack);
    ASSERT_EQ(seconds.size(), 17U);
    EXPECT_EQ(seconds[0], 200);
    EXPECT_EQ(seconds[1], 400);
  }
}

TEST(SnapshotBudget, SeveralThreadsGetOneEveryMinuteUnearned) {
  const auto seconds = snapshots_of_busy(90'000'000, Lack::kRecurring);
  EXPECT_EQ(seconds.at(0), 60);
  EXPECT_EQ(seconds.at(1), 120);
}

TEST(SnapshotBudget, ThatTakesHalfAnHourAtMost) {
  EXPECT_EQ(snapshots_of_busy(1'500'000'000, Lack::kNone), std::vector<std::int64_t>{1800});
}

TEST(SnapshotBudget, OneThatMayProtectForGoodIsEarnedAfterwards) {
  const auto seconds = snapshots_of_busy(90'000'000, Lack::kEvent);
  EXPECT_EQ(seconds.at(0), 60);
  EXPECT_EQ(seconds.at(1), 400);
  EXPECT_EQ(snapshots_of({90'000'000, 0, 0s, Lack::kLasting}, 10ms, 0s).at(0), 10);
}

TEST(SnapshotBudget, ADoubtThatNoneCanClearGetsNoMoreThanNoDoubt) {
  EXPECT_EQ(snapshots_of_busy(kSmall, Lack::kLasting), snapshots_of_busy(kSmall, Lack::kNone));
  EXPECT_EQ(snapshots_of({kSmall, 0, 5s, Lack::kLasting}, 10ms, 0s).at(0), 2);  // it makes no calls
}

TEST(SnapshotBudget, AHopIsFollowedByOneWhateverItCosts) {
  const SnapshotSchedule::Process large{.bytes = std::uint64_t{1} << 34, .lack = Lack::kImage};
  SnapshotSchedule schedule(kStart);
  EXPECT_FALSE(schedule.is_due(large, kStart + 60s));
  schedule.note_hop(kStart + 60s);
  EXPECT_FALSE(schedule.is_due(large, kStart + 60s));
  EXPECT_TRUE(schedule.is_due(large, kStart + 61s));
}

/// For how long writes wait in an hour, if one comes every 10 ms and waits for 50 ms when it may.
Clock::duration time_held(bool is_needed, std::uint64_t sent_bytes) {
  SnapshotSchedule schedule(kStart);
  Clock::duration held{};
  for (auto now = kStart, last = kStart; now < kStart + 1h; now += 10ms) {
    const SnapshotSchedule::Process process{kSmall, 0, now - last, Lack::kRecurring};
    schedule.is_due(process, now);
    if (!schedule.affords_holding_write(process, is_needed, now)) continue;
    last = now += 50ms;
    held += 50ms;
    schedule.note_ended({kSmall, 10ms, 50ms, true, sent_bytes}, now);
    schedule.note_held_write(50ms, now);
  }
  return held;
}

TEST(SnapshotSchedule, WritesWaitForATwentiethOfTheTimeAtMost) {
  for (const bool is_needed : {false, true}) {
    EXPECT_LE(time_held(is_needed, 1), 181s);
    EXPECT_GE(time_held(is_needed, 1), 150s);
  }
}

TEST(SnapshotSchedule, OnlyRacingWritersGetSnapshotsThatTheyHaveNotEarned) {
  EXPECT_LT(time_held(false, 10 << 20), 3s);
  EXPECT_GE(time_held(true, 10 << 20), 150s);
}

}  // namespace drover::snapshot_schedule_test
