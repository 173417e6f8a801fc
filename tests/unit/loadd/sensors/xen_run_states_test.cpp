#include "loadd/sensors/xen_run_states.h"

#include <gtest/gtest.h>

namespace drover::xen_run_states_test {
namespace {

using RunStates = KernelAccounting::RunStates;

/// A machine of two CPUs, of which /proc/stat says that half is stolen.
class XenSharesTest : public ::testing::Test {
 protected:
  XenSharesTest() { look(); }

  /// After the CPUs were running, runnable, blocked and offline for so long.
  Load after(const RunStates& first, const RunStates& second) {
    add(cpus_[0], first);
    add(cpus_[1], second);
    return look();
  }
  Load look() {
    Load load;
    load.cpus = 2;
    load.steal = 0.5;
    shares_.correct(cpus_, load);
    return load;
  }
  static void add(RunStates& sum, const RunStates& more) {
    sum = {sum.running + more.running, sum.runnable + more.runnable, sum.blocked + more.blocked,
           sum.offline + more.offline};
  }

  static constexpr RunStates kIdle{0, 0, 100, 0};
  std::vector<RunStates> cpus_{{5000, 5000, 5000, 5000}, {7000, 7000, 7000, 7000}};
  XenShares shares_;
};

TEST_F(XenSharesTest, WaitingForTheHostIsSteal) {
  const Load load = after({40, 60, 0, 0}, kIdle);
  EXPECT_DOUBLE_EQ(load.steal, 0.3);
  EXPECT_DOUBLE_EQ(load.cpus, 2);
}

TEST_F(XenSharesTest, ACapBoundsTheCpusHoweverMuchIsWanted) {
  after({25, 0, 0, 75}, kIdle);
  for (const Load& load : {after({25, 0, 0, 75}, kIdle), after({10, 0, 60, 30}, kIdle),
                           after({13, 0, 0, 87}, {12, 0, 0, 88})}) {
    EXPECT_DOUBLE_EQ(load.cpus, 0.25);
    EXPECT_DOUBLE_EQ(load.steal, 0);
  }
  EXPECT_DOUBLE_EQ(after({100, 0, 0, 0}, kIdle).cpus, 2);
}

TEST_F(XenSharesTest, APauseIsNeitherStealNorACap) {
  for (const Load& load : {after({50, 0, 0, 300}, {0, 0, 50, 300}), after({100, 0, 0, 0}, kIdle)}) {
    EXPECT_DOUBLE_EQ(load.cpus, 2);
    EXPECT_DOUBLE_EQ(load.steal, 0);
  }
}

TEST_F(XenSharesTest, CountersThatBeginAnewChangeNothing) {
  cpus_ = {{10, 10, 10, 10}, {10, 10, 10, 10}};
  EXPECT_DOUBLE_EQ(look().steal, 0.5);
  cpus_.push_back(kIdle);
  EXPECT_DOUBLE_EQ(look().steal, 0.5);
}

}  // namespace
}  // namespace drover::xen_run_states_test
