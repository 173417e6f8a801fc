#include "migrate/migrated/waiting/waiting_rules.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <random>

namespace drover::waiting_rules_test {

constexpr double kMb = 1 << 20;
constexpr double kStep = 0.1;

/// A home whose CPUs are shared evenly by the workers that do not wait. Each fills its memory,
/// computes, and ends.
class Waiting : public testing::Test {
 protected:
  struct Worker {
    double needs = 150 * kMb;
    double work_s = 3;
    bool meets_others = false;             ///< it ends only once all have their memory
    bool spins = false;                    ///< meanwhile
    std::optional<std::size_t> follows{};  ///< it starts when that one has ended
    double bytes = 0, cpu_s = 0;
    bool has_ended = false;
  };

  void step() {
    std::vector<WaitingRules::Process> processes;
    double used = 0;
    const bool all_have_grown =
        std::ranges::all_of(workers_, [](const Worker& one) { return one.bytes >= one.needs; });
    const auto is_held_up = [&](const Worker& one) {
      return one.meets_others && one.bytes >= one.needs && !all_have_grown;
    };
    for (std::size_t i = 0; i < workers_.size(); ++i) {
      const Worker& one = workers_[i];
      if (one.has_ended || (one.follows && !workers_[*one.follows].has_ended)) continue;
      used += one.bytes;
      processes.push_back({.pid = static_cast<pid_t>(i + 1),
                           .bytes = static_cast<std::uint64_t>(one.bytes),
                           .cpu_s = one.cpu_s,
                           .is_busy = !rules_.waits().contains(static_cast<pid_t>(i + 1)) &&
                                      (one.spins || !is_held_up(one)),
                           .is_moving = moves_fail_ &&
                                        rules_.waits().contains(static_cast<pid_t>(i + 1)) &&
                                        now_.time_since_epoch() % std::chrono::seconds(2) ==
                                            std::chrono::seconds(0)});
    }
    home_.available = memory_ - used;
    home_.reserve = memory_ / 8;
    least_available_ = std::min(least_available_, home_.available);
    const auto& waits = rules_.update(now_ += std::chrono::milliseconds(100), home_, processes);
    most_waiting_ = std::max(most_waiting_, waits.size());
    std::erase_if(processes, [&](const auto& process) {
      const Worker& one = workers_[static_cast<std::size_t>(process.pid - 1)];
      return waits.contains(process.pid) || (is_held_up(one) && !one.spins);
    });
    for (const WaitingRules::Process& process : processes) {
      Worker& one = workers_[static_cast<std::size_t>(process.pid - 1)];
      const double cpu_s =
          kStep * std::min(1.0, home_.cpus / static_cast<double>(processes.size()));
      one.has_ended = one.cpu_s >= one.work_s && one.bytes >= one.needs && !is_held_up(one);
      one.bytes = std::min(one.needs, one.bytes + cpu_s * fills_per_second_);
      one.cpu_s += cpu_s;
    }
  }
  /// The seconds until all have ended, or `most`.
  double run(double most = 1000) {
    int steps = 0;
    for (; steps < most / kStep && !std::ranges::all_of(workers_, &Worker::has_ended); ++steps)
      step();
    return steps * kStep;
  }

  WaitingRules rules_;
  WaitingRules::Home home_{.cpus = 2};
  std::vector<Worker> workers_;
  double memory_ = 800 * kMb, fills_per_second_ = 200 * kMb;
  bool moves_fail_ = false;  // every two seconds, for each that waits
  double least_available_ = HUGE_VAL;
  std::size_t most_waiting_ = 0;
  WaitingRules::TimePoint now_;
};

TEST_F(Waiting, APoolWithThriceHomesMemoryRunsThereInTurns) {
  workers_.resize(16);
  EXPECT_LT(run(), 1.15 * 16 * 3 / 2);
  EXPECT_GT(least_available_, 0);
}

TEST_F(Waiting, AJobThatFitsNeverWaits) {
  home_ = {.cpus = 4, .idle_cpus_elsewhere = 12, .has_open_nodes = true};
  memory_ = 8000 * kMb;
  workers_.assign(4, {.needs = 1500 * kMb, .work_s = 10});
  run();
  EXPECT_EQ(most_waiting_, 0U);
}

TEST_F(Waiting, OneLargeCompilerDoesNotHoldUpTheSmallOnes) {
  home_.cpus = 8;
  memory_ = 16'000 * kMb;
  workers_.assign(100, {.needs = 100 * kMb, .work_s = 1});
  for (std::size_t i = 10; i < workers_.size(); ++i) workers_[i].follows = i - 10;
  workers_.push_back({.needs = 2500 * kMb, .work_s = 20});
  run();
  EXPECT_EQ(most_waiting_, 0U);
}

TEST_F(Waiting, ASmallWorkerThatHasEndedDoesNotLetLargeOnesFillHome) {
  workers_.resize(16);
  for (Worker& one : workers_) one.follows = 16;
  workers_.resize(18, {.needs = 10 * kMb, .work_s = 0.5});
  workers_.back().work_s = 5;
  EXPECT_LT(run(), 1000);
  EXPECT_GT(least_available_, 0);
}

TEST_F(Waiting, WithoutIdleNodesNobodyWaitsForACpu) {
  memory_ = 80'000 * kMb;
  workers_.resize(32);
  run();
  EXPECT_EQ(most_waiting_, 0U);
}

TEST_F(Waiting, SpinningWorkersThatAreNeverMovedWaitForACpuOnlyOnce) {
  home_.idle_cpus_elsewhere = 12;
  workers_.assign(12, {.needs = kMb, .work_s = 1, .meets_others = true, .spins = true});
  workers_.back().needs = 100 * kMb;
  memory_ = 80'000 * kMb;
  EXPECT_LT(run(), 12 * 1.0 / 2 + 4);
  EXPECT_EQ(most_waiting_, 9U);
}

TEST_F(Waiting, WorkersThatImportForLongStartInTurn) {
  home_ = {.cpus = 1, .idle_cpus_elsewhere = 12};
  memory_ = 80'000 * kMb;
  fills_per_second_ = 40 * kMb;
  workers_.assign(8, {.needs = 120 * kMb, .work_s = 100});
  run(8);
  EXPECT_EQ(workers_[0].bytes, 120 * kMb);
}

TEST_F(Waiting, WorkersThatNeedLessThanTheFirstStillMeetAtABarrier) {
  for (const bool spins : {false, true}) {
    workers_.assign(8, {.needs = 20 * kMb, .meets_others = true, .spins = spins});
    workers_[0].needs = 520 * kMb;
    workers_[0].bytes = 500 * kMb;
    EXPECT_LT(run(), 8 * 3 / 2 + (spins ? 15 : 5)) << spins;
    EXPECT_GT(most_waiting_, 0U);
  }
}

TEST_F(Waiting, AnyPoolOfIndependentWorkersEndsWithinHomesMemory) {
  std::mt19937 dice(1);
  for (int round = 0; round < 100; ++round) {
    home_ = {.cpus = 1.0 + dice() % 8, .idle_cpus_elsewhere = 4.0 * (dice() % 2)};
    memory_ = home_.cpus * (400 + dice() % 2000) * kMb;
    const double needs = memory_ / (4 + dice() % 20);
    workers_.resize(0);
    workers_.resize(static_cast<std::size_t>(home_.cpus) * (2 + dice() % 6));
    for (Worker& one : workers_)
      one = {.needs = needs * (0.8 + 0.002 * (dice() % 100)), .work_s = 1.0 + dice() % 5};
    rules_ = {};
    least_available_ = HUGE_VAL;
    EXPECT_LT(run(), 1000) << round;
    EXPECT_GT(least_available_, 0) << round;
  }
}

TEST_F(Waiting, EqualWorkersThatSpinMayFillAllOfHome) {
  workers_.assign(10, {.needs = 79 * kMb, .meets_others = true, .spins = true});
  EXPECT_LT(run(), 30);
}

TEST_F(Waiting, WorkersThatFitTogetherAllComeToTheirBarrier) {
  std::mt19937 dice(2);
  for (int round = 0; round < 100; ++round) {
    home_ = {.cpus = 1.0 + dice() % 4,
             .idle_cpus_elsewhere = 4.0 * (dice() % 2),
             .has_open_nodes = true};
    workers_.assign(2 + dice() % 14, {.work_s = 1, .meets_others = true, .spins = dice() % 2 == 0});
    double all = 0;
    for (Worker& one : workers_) all += one.needs = (10 + dice() % 300) * kMb;
    memory_ = all * (1 + 0.002 * (dice() % 100));
    rules_ = {};
    // What a worker fills in three steps is the least for which it can be stopped in time.
    const bool is_at_the_edge = memory_ - all < 3 * kStep * fills_per_second_;
    EXPECT_LT(run(4000), is_at_the_edge ? 3700 : 90) << round;
  }
}

TEST_F(Waiting, RanksThatNearlyFillHomeMeetSoonAlthoughTheirMovesFail) {
  moves_fail_ = true;
  for (const double megabytes : {320, 160, 120, 120})
    workers_.push_back({.needs = megabytes * kMb, .meets_others = true, .spins = true});
  EXPECT_LT(run(), 22);
}

TEST_F(Waiting, NoneTriesWhileTheFirstStillGrows) {
  fills_per_second_ = 10 * kMb;
  workers_.assign(4, {.needs = 400 * kMb, .work_s = 41});
  EXPECT_LT(run(), 1000);
  EXPECT_GT(least_available_, 0);
}

TEST_F(Waiting, APoolOfLongItemsThatCannotLeaveStaysWithinHomesMemory) {
  workers_.assign(16, {.work_s = 600});
  EXPECT_LT(run(10'000), 1.15 * 16 * 600 / 2);
  EXPECT_GT(least_available_, 0);
}

}  // namespace drover::waiting_rules_test
