#include <gtest/gtest.h>

#include "loadd/simulation/jobs.h"

namespace drover::job_simulation_test {
namespace {

/// What the balancers of a few nodes do in a minute or ten of simulated time.
class JobScenario : public testing::TestWithParam<const char*> {};

TEST_P(JobScenario, HoldsItsBars) {
  const auto results = simulate_jobs(GetParam(), 1);
  ASSERT_TRUE(results) << results.error().message();
  const auto& figures = results->at(0).at("figures");
  ASSERT_FALSE(figures.empty());
  for (const auto& figure : figures) EXPECT_TRUE(figure.value("holds", true)) << figure.dump();
}

INSTANTIATE_TEST_SUITE_P(Small, JobScenario,
                         testing::Values("eight", "speeds", "balanced", "owner", "memory", "calls",
                                         "large"),
                         [](const auto& scenario) { return std::string(scenario.param); });

TEST(JobSimulationTest, AnUnknownScenarioIsRefused) { EXPECT_FALSE(simulate_jobs("no", 1)); }

}  // namespace
}  // namespace drover::job_simulation_test
