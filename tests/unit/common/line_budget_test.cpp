#include "common/line_budget.h"

#include <gtest/gtest.h>

namespace drover::line_budget_test {
namespace {

using namespace std::chrono_literals;

TEST(LineBudgetTest, ManyAtOnceAndThenOneNowAndThenThatCountsTheOthers) {
  LineBudget budget;
  const LineBudget::Clock::time_point start{1h};
  for (int i = 0; i < LineBudget::kAtOnce; ++i) EXPECT_EQ(budget.take(start), 0u);
  for (int i = 0; i < 1000; ++i) EXPECT_FALSE(budget.take(start + i * 9ms));
  EXPECT_EQ(budget.take(start + LineBudget::kPause), 1000u);
  EXPECT_FALSE(budget.take(start + LineBudget::kPause + 1s));
  EXPECT_EQ(budget.take(start + 2 * LineBudget::kPause), 1u);
}

TEST(LineBudgetTest, IsWholeAgainAfterSilence) {
  LineBudget budget;
  for (const auto start : {1h, 2h, 300h}) {
    for (int i = 0; i < LineBudget::kAtOnce; ++i)
      EXPECT_TRUE(budget.take(LineBudget::Clock::time_point(start)));
    EXPECT_FALSE(budget.take(LineBudget::Clock::time_point(start)));
  }
}

}  // namespace
}  // namespace drover::line_budget_test
