#include "migrate/migrated/jobs/alone_estimate.h"

#include <gtest/gtest.h>

namespace drover::alone_estimate_test {

class AloneEstimates : public testing::Test {
 protected:
  /// In each second, one process on each of so many other nodes does that work.
  void pass(int seconds, int nodes, const AloneEstimate::Work& work, double home_cpus = 1,
            double waited_s = 0) {
    for (int i = 0; i < seconds; ++i) {
      for (int node = 1; node <= nodes; ++node) {
        estimate_.add(std::to_string(node), node, work);
        estimate_.add_wait(waited_s);
        estimate_.note_absence();
      }
      elapsed_s_ += 1;
      estimate_.advance(now_ += std::chrono::seconds(1), home_cpus);
    }
  }
  /// So many tasks run at once, each for so many seconds with that share of a CPU of its own.
  void run_tasks(int count, int seconds, double home_cpus, double share = 1) {
    for (pid_t pid = 1; pid <= count; ++pid) estimate_.begin_task(pid, now_);
    pass(seconds, 0, {}, home_cpus);
    for (pid_t pid = 1; pid <= count; ++pid)
      estimate_.end_task(pid, "n2", {.cpu_s = share * seconds, .node_cpus = 16}, now_);
  }
  /// 0 if there is none.
  double alone_s() const {
    return estimate_.bounds(elapsed_s_, now_).value().estimate_s().value_or(0);
  }

 private:
  AloneEstimate::Clock::time_point now_;
  double elapsed_s_ = 0;
  AloneEstimate estimate_{now_};
};

TEST_F(AloneEstimates, TimeAtHomeCountsAsItIsAndSpreadWorkByHomesCpus) {
  pass(7, 0, {});
  pass(10, 8, {.cpu_s = 1}, 2);
  EXPECT_NEAR(alone_s(), 47, 0.01);
}

TEST_F(AloneEstimates, TasksCountWhenTheyRanAndNotWhenTheyEnded) {
  run_tasks(8, 20, 2);
  for (int i = 0; i < 10; ++i) run_tasks(1, 1, 2);
  EXPECT_NEAR(alone_s(), 90, 5);
}

TEST_F(AloneEstimates, TasksWouldNotHaveWaitedForTheirFilesAtHome) {
  run_tasks(4, 20, 1, 0.5);
  EXPECT_NEAR(alone_s(), 40, 1);
}

TEST_F(AloneEstimates, ATaskOfNoLengthChangesNothing) {
  run_tasks(1, 0, 1);
  pass(3, 0, {});
  EXPECT_NEAR(alone_s(), 3, 0.01);
}

TEST_F(AloneEstimates, OneProcessCannotUseMoreCpusOfHome) {
  pass(10, 1, {.cpu_s = 1}, 16);
  EXPECT_NEAR(alone_s(), 10, 0.01);
}

TEST_F(AloneEstimates, ASlowNodeShowsAsALoss) {
  pass(20, 1, {.cpu_s = 1, .speed = 0.5});
  EXPECT_NEAR(alone_s(), 10, 0.01);
}

TEST_F(AloneEstimates, ThereIsNoneIfItWaitedForHalfOfTheTime) {
  pass(21, 1, {.cpu_s = 10.0 / 21});
  EXPECT_EQ(alone_s(), 0);
}

TEST_F(AloneEstimates, ThereIsNoneIfItsCpuTimeMayBeThatOfForwardedCalls) {
  pass(20, 1, {.cpu_s = 1, .overhead_s = 0.5});
  EXPECT_EQ(alone_s(), 0);
}

TEST_F(AloneEstimates, ThereIsNoneIfItMayHaveComputedInBursts) {
  pass(20, 4, {.cpu_s = 0.25});
  EXPECT_EQ(alone_s(), 0);
}

TEST_F(AloneEstimates, WaitingForCallsIsALossOfItsOwn) {
  pass(20, 2, {.cpu_s = 0.25, .waited_s = 0.75});
  EXPECT_NEAR(alone_s(), 10, 0.01);
}

TEST_F(AloneEstimates, CallsOfWorkersSideBySideDoNotAddUpToTheirSleep) {
  pass(20, 8, {.cpu_s = 0.1, .waited_s = 0.2});
  EXPECT_EQ(alone_s(), 0);
}

TEST_F(AloneEstimates, MovesOfOnePhaseDoNotExplainTheSleepOfAnother) {
  pass(10, 1, {.cpu_s = 1}, 1, /*waited_s=*/5);
  pass(10, 1, {});
  EXPECT_EQ(alone_s(), 0);
}

TEST_F(AloneEstimates, LateReportsAreNoGain) {
  for (int i = 0; i < 5; ++i) {
    pass(2, 1, {.cpu_s = 0.5});
    pass(2, 1, {.cpu_s = 1.5});
  }
  EXPECT_NEAR(alone_s(), 20, 0.01);
}

}  // namespace drover::alone_estimate_test
