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
    job.set_round_trip_ns(1'000'000);
    job.set_deputy_cpu_ns(50'000'000 + calls * 200'000);
    job.add_calls()->set_served(calls);
    costs_.take_calls(now_, list);
  }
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

TEST_F(MeasuredCostsTest, PreCopiedMovesTellThePauseAndTheTransferApart) {
  const auto move_gigabytes = [&](std::uint64_t rounds, std::uint64_t freeze_ns) {
    local::Migrated move;
    move.set_to("n2");
    move.set_bytes(1'000'000'000);
    move.set_rounds(rounds);
    move.set_freeze_ns(freeze_ns);
    move.set_duration_ns(20'000'000'000);
    for (int i = 0; i < 30; ++i) costs_.left_home(now_, move, settings_);
  };
  move_gigabytes(5, 30'000'000);
  EXPECT_NEAR(of("n2").transfer.of(1e9), 20, 0.1);
  EXPECT_LT(of("n2").paused_share, 0.1);
  move_gigabytes(0, 20'000'000'000);
  EXPECT_NEAR(of("n2").transfer.of(1e9), 20, 0.1);
  EXPECT_GT(of("n2").paused_share, 0.9);
}

TEST_F(MeasuredCostsTest, TheWaitForBorrowedFilesTellsNothingOfTheLink) {
  local::Migrated move;
  move.set_to("n2");
  move.set_bytes(100'000'000);
  move.set_rounds(2);
  move.set_duration_ns(13'000'000'000);
  move.set_content_ns(12'000'000'000);
  costs_.left_home(now_, move, settings_);
  EXPECT_NEAR(of("n2").transfer.of(1e9), 10, 0.2);
}

TEST_F(MeasuredCostsTest, SmallAndLargeMovesTellWhatAnyTakesUntilThatIsForgotten) {
  const Tariff assumed = of("n2");
  for (int i = 0; i < 60; ++i) {
    local::Migrated move;
    move.set_to("n2");
    move.set_bytes(i % 2 == 0 ? 1'000'000 : 500'000'000);
    move.set_freeze_ns(400'000'000 + move.bytes() * 50);
    move.set_home_cpu_ns(60'000'000 + move.bytes() * 2);
    costs_.left_home(now_, move, settings_);
  }
  EXPECT_NEAR(of("n2").transfer.of(1e8), 5.4, 0.1);
  EXPECT_NEAR(of("n3").move_cpu.of(1e8), 1.5 * 0.26, 0.01);
  EXPECT_DOUBLE_EQ(of("n3").transfer.of(1e8), assumed.transfer.of(1e8));
  costs_.take_calls(now_ + 2 * MeasuredCosts::kRemembered, {});
  EXPECT_DOUBLE_EQ(of("n2").transfer.of(1e8), assumed.transfer.of(1e8));
  EXPECT_DOUBLE_EQ(of("n2").move_cpu.of(1e8), assumed.move_cpu.of(1e8));
}

TEST(InitialCosts, ASlowHomeNeedsLongerForAMove) {
  MeasuredCosts costs;
  costs.set_home_speed(0.5);
  EXPECT_DOUBLE_EQ(costs.of("n2", {}).move_cpu.of(1e8), 2 * Tariff().move_cpu.of(1e8));
}

}  // namespace
}  // namespace drover::measured_costs_test
