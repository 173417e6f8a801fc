#include "migrate/migrated/jobs/cpu_ledger.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <random>

namespace drover::cpu_ledger_test {

/// Four nodes of two CPUs. Home is n1.
class CpuLedgers : public testing::Test {
 protected:
  /// The processes use that part of what their nodes give them.
  void pass(double seconds, const std::vector<CpuClaim>& claims, double used = 1) {
    ClusterLoad cluster;
    for (const char* node : {"n1", "n2", "n3", "n4"}) cluster.nodes[node] = {2, others_[node]};
    for (const CpuClaim& claim : claims)
      if (!claim.node.empty()) cluster.nodes[claim.node].wanted += claim.cpus;
    cluster.sum_up();
    ledger_.book(seconds, cluster, claims);
    for (const CpuClaim& claim : claims)
      ledger_.use(claim.waits.reason, used * seconds * claim.cpus * cluster.share_on(claim.node));
    elapsed_s_ += seconds;
  }
  static CpuClaim on(const std::string& node, double cpus, Reason stays = Reason::kUneven) {
    return {node, cpus, stays, Reason::kServed, "worker"};
  }
  local::JobReport report() const {
    local::JobReport report;
    report.set_elapsed_ns(static_cast<std::uint64_t>(elapsed_s_ * 1e9));
    ledger_.describe(report);
    return report;
  }
  /// In percent of the cluster, as in "start:moving 25".
  std::string losses() const {
    const local::JobReport all = report();
    std::string text;
    for (const auto& loss : all.unused())
      if (const auto percent = std::lround(100.0 * loss.cpu_ns() / all.cluster_cpu_ns());
          percent > 0)
        text += fmt::format("{}:{} {};", loss_name(loss_of(reason_named(loss.code()))), loss.code(),
                            percent);
    return text;
  }

  CpuLedger ledger_;
  std::map<std::string, double> others_;
  double elapsed_s_ = 0;
};

TEST_F(CpuLedgers, AnObstacleCostsOnlyTheCpusThatItsProcessesCouldUse) {
  pass(10, {on("n1", 6, Reason::kSystemVMemory)});
  EXPECT_EQ(losses(), "cannot_move:system_v_memory 50;few_processes:few_processes 25;");
  EXPECT_EQ(report().unused(0).command(), "worker");
}

TEST_F(CpuLedgers, ReasonsOfOneLossAreSummedUnderTheLargest) {
  pass(1, {on("n1", 8, Reason::kTooYoung)});
  pass(3, {on("", 8, Reason::kIsMoving)});
  pass(1, {on("n1", 2), on("n2", 2), on("n3", 2), on("n4", 2)});
  EXPECT_EQ(losses(), "start:moving 75;");
}

TEST_F(CpuLedgers, CpusThatProcessesHaveAndDoNotUseGoToWhatTheyWaitFor) {
  pass(10, {on("n1", 2), on("n2", 2), on("n3", 2), on("n4", 2)}, 0.4);
  EXPECT_EQ(losses(), "serving:served 60;");
}

TEST_F(CpuLedgers, OtherProgramsCostNothingOfWhatTheJobWouldNotUse) {
  others_ = {{"n2", 2}, {"n3", 2}, {"n4", 2}};
  pass(10, {on("n1", 2)});
  EXPECT_EQ(losses(), "few_processes:few_processes 75;");
  pass(30, {on("n1", 8, Reason::kTooYoung)});
  EXPECT_EQ(losses(), "other_work:other_work 56;few_processes:few_processes 19;");
}

TEST_F(CpuLedgers, AWayHomeThatLookedLikeSleepIsBookedForItsCall) {
  pass(4, {});
  ledger_.rebook(Reason::kFewProcesses, why_forced_home("munmap"), "blender", 24);
  EXPECT_EQ(losses(), "forced_home:forced_home 75;few_processes:few_processes 25;");
}

TEST_F(CpuLedgers, NamesTheCallThatCostMostAndNotTheLast) {
  pass(40, {{"n1", 8, why_forced_home("set_mempolicy"), Reason::kServed, "blender"}});
  pass(3, {{"", 8, why_forced_home("munmap"), Reason::kServed, "blender"}});
  EXPECT_EQ(report().unused(0).why(), "it was forced home by set_mempolicy");
}

TEST_F(CpuLedgers, WordsThatDifferOnlyInFiguresAreOneWithTheLatestFigures) {
  const auto young = [](const std::string& words) {
    return CpuClaim{"n1", 8, {Reason::kTooYoung, words}, Reason::kServed, "worker"};
  };
  for (int second = 0; second < 100; ++second)
    pass(1, {young(fmt::format("it has used {}.5 s of CPU time", second))});
  pass(2, {young("it is too young")});
  EXPECT_EQ(report().unused(0).why(), "it has used 99.5 s of CPU time");
}

TEST_F(CpuLedgers, AllTimeOfTheClusterIsBookedOnce) {
  std::mt19937 dice(1);
  for (int round = 0; round < 200; ++round) {
    const auto any_node = [&] { return dice() % 5 == 0 ? "" : fmt::format("n{}", 1 + dice() % 4); };
    others_[any_node()] = dice() % 4;
    std::vector<CpuClaim> claims(dice() % 12);
    for (CpuClaim& claim : claims) claim = on(any_node(), 1 + dice() % 3);
    pass(0.5, claims, /*used=*/0);
  }
  double booked_s = 0;
  for (const Reason reason :
       {Reason::kFewProcesses, Reason::kOtherWork, Reason::kUneven, Reason::kServed})
    booked_s += ledger_.booked_for(reason);
  EXPECT_NEAR(booked_s, 8 * elapsed_s_, 1e-6);
}

}  // namespace drover::cpu_ledger_test
