#include "loadd/placement/measured_costs.h"

#include <gtest/gtest.h>

namespace drover::measured_costs_test {
namespace {

class MeasuredCostsTest : public testing::Test {
 protected:
  /// A job on n2, which is a millisecond away, has made so many calls, at 0.2 ms of home's CPU.
  void take_calls(std::uint64_t calls) {
    local::JobList list;
    local::Job& job = *list.add_jobs();
    job.set_state("away");
    job.set_where("n2");
    costs_.take_links(now_, {{"n2", {.round_trip = 1e-3}}});
    job.set_deputy_cpu_ns(50'000'000 + calls * 200'000);
    job.add_calls()->set_served(calls);
    costs_.take_calls(now_, list);
  }
  double rate_to(const std::string& node) const { return 1e-6 / of(node).transfer.per_byte; }
  Tariff of(const std::string& node) const { return costs_.of(node, settings_); }

  MeasuredCosts costs_;
  PlacementSettings settings_;
  MeasuredCosts::TimePoint now_;
};

TEST_F(MeasuredCostsTest, ACallTakesTheRoundTripAndTheWorkOfBothEndsUnlessThatIsSet) {
  for (std::uint64_t second = 0; second < 30; ++second) take_calls(second * 1000);
  EXPECT_NEAR(of("n2").call_cpu, 0.2e-3, 1e-6);
  EXPECT_NEAR(of("n2").call, 1.4e-3, 1e-5);
  EXPECT_DOUBLE_EQ(of("n3").call, settings_.call_cost / 1000);
  ASSERT_TRUE(tune(settings_, "call-cost", 3));
  EXPECT_DOUBLE_EQ(of("n2").call, 3e-3);
}

TEST_F(MeasuredCostsTest, FewCallsASecondAreMeasuredOverSeveral) {
  for (std::uint64_t second = 0; second < 60; ++second, now_ += std::chrono::seconds(1))
    take_calls(second * 150);
  EXPECT_NEAR(of("n2").call_cpu, 0.2e-3, 1e-6);
}

TEST_F(MeasuredCostsTest, LinksThatAreFullTogetherShareHomesEndUntilThatIsForgotten) {
  costs_.take_links(now_, {{"n2", {2e6, false}}});
  EXPECT_DOUBLE_EQ(rate_to("n2"), settings_.bandwidth);
  costs_.take_links(now_, {{"n2", {2e6, true}}, {"n3", {4e6, true}}});
  for (const char* node : {"n2", "n3", "n4"}) EXPECT_DOUBLE_EQ(rate_to(node), 6) << node;
  EXPECT_TRUE(of("n2").is_link_full);
  costs_.take_links(now_ + 2 * MeasuredCosts::kRemembered, {});
  EXPECT_FALSE(of("n2").is_link_full);
  EXPECT_DOUBLE_EQ(rate_to("n2"), settings_.bandwidth);
}

TEST_F(MeasuredCostsTest, OneSlowNodeDoesNotMakeOthersSlow) {
  costs_.take_links(now_, {{"wireless", {3e6, true}}});
  costs_.take_links(now_, {});
  EXPECT_DOUBLE_EQ(rate_to("wireless"), 3);
  EXPECT_DOUBLE_EQ(rate_to("n3"), settings_.bandwidth);
}

TEST_F(MeasuredCostsTest, SmallAndLargeMovesTellWhatAnyCostsUntilThatIsForgotten) {
  const Tariff assumed = of("n2");
  for (int i = 0; i < 60; ++i) {
    local::Migrated move;
    move.set_bytes(i % 2 == 0 ? 1'000'000 : 500'000'000);
    move.set_home_cpu_ns(60'000'000 + move.bytes() * 2);
    costs_.left_home(now_, move);
  }
  EXPECT_NEAR(of("n3").move_cpu.of(1e8), kHomePerDeputy * 0.26, 0.01);
  costs_.take_calls(now_ + 2 * MeasuredCosts::kRemembered, {});
  EXPECT_DOUBLE_EQ(of("n2").move_cpu.of(1e8), assumed.move_cpu.of(1e8));
}

TEST(InitialCosts, ASlowHomeNeedsLongerForAMove) {
  MeasuredCosts costs;
  costs.set_home_speed(0.5);
  EXPECT_DOUBLE_EQ(costs.of("n2", {}).move_cpu.of(1e8), 2 * Tariff().move_cpu.of(1e8));
}

}  // namespace
}  // namespace drover::measured_costs_test
