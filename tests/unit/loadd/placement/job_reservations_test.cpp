#include "loadd/placement/job_reservations.h"

#include <gtest/gtest.h>

namespace drover::job_reservations_test {
namespace {

using std::chrono::seconds;
using Process = JobReservations::Process;

constexpr Resources kReserved{2, 600};

class JobReservationsTest : public testing::Test {
 protected:
  /// A second passes.
  void list(const std::vector<Process>& processes) {
    now_ += seconds(1);
    reservations_.update(now_, processes, [this](const std::string&) { return now_ - age_; });
  }
  static Process on(const std::string& node, Resources used = {1, 0}, bool is_new = true) {
    return {1, kReserved, node, used, false, is_new};
  }
  double held_on(const std::string& node) const {
    return reservations_.totals()[node].reserved.bytes;
  }

  JobReservations::TimePoint now_{std::chrono::hours(1)};
  seconds age_{0};
  JobReservations reservations_{"home"};
};

TEST_F(JobReservationsTest, TheProcessesOfAJobOnOneNodeShareItsReservation) {
  for (int i = 0; i < 2; ++i) list({on("n2", {1, 100}), on("n2", {0, 200}), on("home", {0, 5})});
  const JobReservations::Totals totals = reservations_.totals()["n2"];
  EXPECT_EQ(totals.reserved.bytes, 600);
  EXPECT_EQ(totals.unused.bytes, 300);
  EXPECT_EQ(totals.unused.cpus, 1);
  EXPECT_EQ(held_on("home"), 0);
}

TEST_F(JobReservationsTest, MemoryCountsAsUsedOnlyOnceTheNodeHasMeasuredIt) {
  age_ = seconds(2);
  list({on("n2")});
  for (const double unused : {600, 600, 0}) {
    list({on("n2", {1, 600})});
    EXPECT_EQ(reservations_.unused_bytes(1, "n2"), unused);
  }
}

TEST_F(JobReservationsTest, TheNodeIsKeptBetweenTwoProgramsOfALine) {
  list({on("n2")});
  list({on("home")});
  EXPECT_EQ(held_on("n2"), 600);
  EXPECT_EQ(held_on("home"), 0);
  list({on("n3")});
  EXPECT_EQ(held_on("n2"), 0);
}

TEST_F(JobReservationsTest, AJobThatCannotLeaveTakesItsReservationHome) {
  reservations_.grant(now_, 1, "n2", kReserved);
  for (int i = 0; i < 6; ++i) {
    EXPECT_FALSE(reservations_.has_displaced_job());
    list({on("home")});
  }
  EXPECT_TRUE(reservations_.has_displaced_job());
  EXPECT_EQ(held_on("n2"), 0);
  EXPECT_EQ(held_on("home"), 600);
}

TEST_F(JobReservationsTest, AGrantForAJobThatNeverAppearsExpires) {
  reservations_.grant(now_, 1, "n2", kReserved);
  list({});
  EXPECT_EQ(held_on("n2"), 600);
  for (int i = 0; i < 5; ++i) list({});
  EXPECT_EQ(held_on("n2"), 0);
}

}  // namespace
}  // namespace drover::job_reservations_test
