#include "migrate/guest/journal/counter_samples.h"

#include <gtest/gtest.h>

namespace drover::counter_samples_test {
namespace {

TEST(CounterSamples, AdvancesOnlyBetweenItsSamples) {
  constexpr std::uint64_t kFirst = (std::uint64_t{1} << 62) + 1;
  CounterSamples counter;
  EXPECT_FALSE(counter.at(0));
  counter.add(100, kFirst);
  counter.add(200, kFirst + 400);
  EXPECT_EQ(counter.at(0), kFirst);
  EXPECT_EQ(counter.at(125), kFirst + 100);
  EXPECT_EQ(counter.at(900), kFirst + 400);
}

TEST(CounterSamples, StepsBackOnlyAtTheSampleOfAnotherNode) {
  CounterSamples counter;
  counter.add(100, 5000);
  counter.add(200, 7);
  EXPECT_EQ(counter.at(199), 5000U);
  EXPECT_EQ(counter.at(200), 7U);
}

}  // namespace
}  // namespace drover::counter_samples_test
