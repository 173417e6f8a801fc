#include "loadd/placement/stay_accounts.h"

#include <gtest/gtest.h>

#include <random>

namespace drover::stay_accounts_test {
namespace {

constexpr double kMove = 0.15;

std::uint64_t ns(double seconds) { return static_cast<std::uint64_t>(seconds * 1e9); }

/// Eight workers of one job, with the pids 1 to 8.
class StayAccountsTest : public ::testing::Test {
 protected:
  StayAccountsTest() { start_job("first"); }

  void start_job(const std::string& id) {
    list_.Clear();
    tell();
    for (pid_t pid = 1; pid <= 8; ++pid) {
      local::Job& job = *list_.add_jobs();
      job.set_pid(pid);
      job.set_root_job(id);
      job.set_command("worker");
      job.add_calls();
    }
    tell();
  }
  local::Job& worker(pid_t pid) { return *list_.mutable_jobs(pid - 1); }
  void tell() { accounts_.update(now_ += std::chrono::milliseconds(200), list_); }
  JobFigures figures(pid_t pid) const {
    JobFigures job;
    job.pid = pid;
    accounts_.complete(job);
    return job;
  }
  bool may_leave(pid_t pid) const { return !figures(pid).debt; }

  void compute(pid_t pid, double seconds, double of_deputy = 0) {
    local::Job& job = worker(pid);
    if (job.where().empty())
      job.set_cpu_home_ns(job.cpu_home_ns() + ns(seconds));
    else
      job.set_cpu_away_ns(job.cpu_away_ns() + ns(seconds));
    job.set_deputy_cpu_ns(job.deputy_cpu_ns() + ns(of_deputy));
    tell();
  }
  void move(pid_t pid, const std::string& where, double cost) {
    worker(pid).set_where(where);
    worker(pid).set_moves(worker(pid).moves() + 1);
    compute(pid, 0, cost);
  }
  void leave(pid_t pid, double for_files = 0, double for_memory = kMove) {
    local::Migrated made;
    made.set_to("n2");
    made.set_home_cpu_ns(ns(for_memory));
    accounts_.begin(pid);
    accounts_.arrived(pid, made);
    move(pid, "n2", for_memory + for_files);
  }
  void come_home(pid_t pid) { move(pid, "", kMove); }

  ProgramRecords records_;
  StayAccounts accounts_{records_};
  local::JobList list_;
  StayAccounts::TimePoint now_;
};

TEST_F(StayAccountsTest, NoSiblingWaitsForAnothersTrial) {
  for (pid_t pid = 1; pid <= 8; ++pid) {
    EXPECT_TRUE(may_leave(pid));
    leave(pid);
  }
}

TEST_F(StayAccountsTest, AStayThatBeginsToLoseEndsAndIsNotRepeatedAtOnce) {
  leave(1);
  compute(1, 100, 1);
  EXPECT_FALSE(figures(1).lost_lately);
  compute(1, 0.1, 0.4);
  EXPECT_NEAR(figures(1).lost_lately.value(), 0.4, 0.005);
  come_home(1);
  EXPECT_FALSE(may_leave(1));
  EXPECT_TRUE(may_leave(2));
  compute(1, 11);
  EXPECT_TRUE(may_leave(1));
}

TEST_F(StayAccountsTest, ALossWhileStartingIsWaivedOnceForSiblingsThatAreBeyondThat) {
  for (const pid_t pid : {1, 2}) {
    leave(pid);
    compute(pid, 0.8, 1.5);
    come_home(pid);
    compute(pid + 2, 1);
    EXPECT_FALSE(may_leave(pid + 2));
    compute(pid + 2, 0.4);
    EXPECT_EQ(may_leave(pid + 2), pid == 1);
  }
}

TEST_F(StayAccountsTest, WorkersThatHaveAllLostWhileStartingLeaveAgainAfterThat) {
  for (const pid_t pid : {1, 2, 3}) leave(pid);
  for (const pid_t pid : {1, 2, 3}) {
    compute(pid, 0.8, 1.5);
    come_home(pid);
    compute(pid, 1);
    EXPECT_FALSE(may_leave(pid));
    compute(pid, 0.3);
    EXPECT_TRUE(may_leave(pid));
  }
}

TEST_F(StayAccountsTest, NeitherASleeperNorASnapshotNorAFastNodeIsALoss) {
  worker(2).set_rss_bytes(1 << 30);
  for (const pid_t pid : {1, 2, 3}) leave(pid);
  for (int i = 0; i < 5000; ++i) compute(1, 0, 0.0005);
  compute(2, 0.5, 4);
  accounts_.set_speed("n2", 3);
  compute(3, 1, 2);
  for (const pid_t pid : {1, 2, 3}) EXPECT_FALSE(figures(pid).lost_lately) << pid;
}

TEST_F(StayAccountsTest, ALongSleepLeavesNoDebt) {
  leave(1);
  for (int i = 0; i < 5000; ++i) compute(1, 0, 0.0005);
  come_home(1);
  EXPECT_TRUE(may_leave(2));
}

TEST_F(StayAccountsTest, AHopIsNoReasonToComeHome) {
  worker(1).set_rss_bytes(1 << 30);
  leave(1);
  compute(1, 1, 20);
  worker(1).set_rss_bytes(0);
  move(1, "n3", 1);
  EXPECT_FALSE(figures(1).lost_lately);
}

TEST_F(StayAccountsTest, FilesAreALossOnlyIfANodeGetsThemAgain) {
  for (const pid_t pid : {1, 2}) {
    leave(pid, 5);
    compute(pid, 1);
    come_home(pid);
    EXPECT_EQ(may_leave(3), pid == 1);
  }
}

TEST_F(StayAccountsTest, ABaseThatTheNodeKeepsHoldsNoSiblingBack) {
  for (const std::uint64_t inherited : {100'000'000, 0}) {
    start_job(std::to_string(inherited));
    worker(1).set_rss_bytes(100'000'000);
    worker(1).set_inherited_bytes(inherited);
    worker(1).set_state("home");
    tell();
    leave(1, 0, 1);
    compute(1, 0.5);
    come_home(1);
    EXPECT_EQ(may_leave(2), inherited > 0);
  }
}

TEST_F(StayAccountsTest, AnObstacleIsRememberedForTheProgramUntilThatIsOld) {
  accounts_.begin(1);
  accounts_.failed(1, refusal("it has an io_uring", Reason::kIoUring));
  compute(1, 0, 3);
  EXPECT_EQ(figures(2).debt.value().obstacle.reason, Reason::kIoUring);
  start_job("second");
  EXPECT_EQ(figures(1).debt.value().obstacle.reason, Reason::kIoUring);
  now_ += 3 * StayAccounts::kHalfLife;
  start_job("third");
  EXPECT_TRUE(may_leave(1));
}

TEST_F(StayAccountsTest, TheWorkOfARunThatEndsAwayCountsAndItsRoundTripsOnlyInItsJob) {
  leave(1);
  worker(1).set_state("ended");
  worker(1).mutable_calls(0)->set_served(90'000);
  compute(1, 10);
  EXPECT_NEAR(accounts_.expected_round_trips(2), 9000, 500);
  start_job("second");
  EXPECT_EQ(accounts_.expected_round_trips(2), 0);
}

TEST_F(StayAccountsTest, HoweverEagerItsProcessesAreAHopelessJobLosesOnlyItsShare) {
  std::mt19937 dice(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp)
  for (int step = 0; step < 5000; ++step) {
    const auto pid = static_cast<pid_t>(1 + dice() % 8);
    const bool is_away = !worker(pid).where().empty();
    if (!is_away && may_leave(pid))
      leave(pid);
    else if (is_away && (dice() % 3 == 0 || figures(pid).lost_lately))
      come_home(pid);
    else
      compute(pid, is_away ? 0.02 : 0.2, is_away ? 0.15 : 0);
  }
  double at_home = 0, lost = 0;
  for (const local::Job& job : list_.jobs()) {
    at_home += static_cast<double>(job.cpu_home_ns());
    lost += static_cast<double>(job.deputy_cpu_ns() - job.cpu_away_ns());
  }
  EXPECT_LT(lost / at_home, kRiskedShare);
  EXPECT_GT(lost / at_home, kRiskedShare / 2) << "it goes on trying";
}

}  // namespace
}  // namespace drover::stay_accounts_test
