#include "migrate/migrated/waiting/yielding_rules.h"

#include <gtest/gtest.h>

namespace drover::yielding_rules_test {
namespace {

using std::chrono::milliseconds;

class YieldingRulesTest : public testing::Test {
 protected:
  YieldingRulesTest() {
    for (pid_t pid = 1; pid <= 16; ++pid)
      pool_.push_back({.pid = pid, .bytes = 200 << 20, .is_busy = true});
  }
  std::size_t yielding(double cpus, const std::set<pid_t>& paused) {
    rules_.update(now_ += milliseconds(10), cpus, pool_, paused);
    return rules_.yielding().size();
  }

  std::vector<WaitingRules::Process> pool_;
  YieldingRules::TimePoint now_{std::chrono::hours(1)};
  YieldingRules rules_;
};

TEST_F(YieldingRulesTest, TheDeputyGetsOneCpuUntilThePauseEnds) {
  EXPECT_EQ(yielding(4, {}), 0U);
  EXPECT_EQ(yielding(4, {1}), 12U);
  EXPECT_FALSE(rules_.yielding().contains(1));
  EXPECT_EQ(yielding(4, {}), 0U);
}

TEST_F(YieldingRulesTest, NobodyYieldsToAPauseThatIsShortAnyway) {
  EXPECT_EQ(yielding(16, {1}), 0U);
  pool_[0].bytes = 10 << 20;
  EXPECT_EQ(yielding(4, {1}), 0U);
}

TEST_F(YieldingRulesTest, NobodyIsHeldForASecondHoweverLongThePauses) {
  milliseconds held{}, longest{};
  for (int i = 0; i < 1000; ++i) {
    held = yielding(1, {1 + i / 70}) > 0 ? held + milliseconds(10) : milliseconds();
    longest = std::max(longest, held);
  }
  EXPECT_EQ(longest, YieldingRules::kLongest);
}

}  // namespace
}  // namespace drover::yielding_rules_test
