// Placement among unlike processors.
#include <gmock/gmock.h>

#include "loadd/placement/cost.h"
#include "tests/unit/common_cpus.h"
#include "tests/unit/loadd/placement/balancer_fixture.h"

namespace drover::balancer_cpus_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class UnlikeCpus : public BalancerTest {
 protected:
  void give(const std::vector<std::string>& cpus, CpuLevel usual) {
    for (std::size_t i = 0; i < cpus.size(); ++i) nodes_[i].vector.machine.cpu = cpu(cpus[i]);
    balancer_.set_levels(cpu_level_of(cpu(cpus[0]).features), usual);
    measure();
  }
};

TEST_F(UnlikeCpus, ANodeThatWouldRefuseIsNeitherBestNorFree) {
  owner_["n1"] = owner_["n4"] = 1;
  give({"haswell", "zen4", "vm", "zen3"}, CpuLevel::kV3);
  EXPECT_THAT(balancer_.why_not(nodes_), ElementsAre("", HasSubstr("reserve no space: avx512"),
                                                     HasSubstr("x86-64-v2 CPU"), ""));
  EXPECT_EQ(*balancer_.best_node(now_, nodes_, {}, false), "n1");
  EXPECT_FALSE(balancer_.free_node(now_, nodes_, {}));
  EXPECT_EQ(*balancer_.free_node(now_, nodes_, {0, {}, CpuLevel::kV2}), "n3");
}

TEST_F(UnlikeCpus, AJobGoesOnlyWhereItsLevelAndItsInstructionsAre) {
  give({"zen4", "zen3", "haswell", "vm"}, CpuLevel::kV3);
  jobs("n1", 4);
  settle(30);
  EXPECT_THAT(spread(), ElementsAre(4, 0, 0, 0)) << "their libraries may use all that home has";
  EXPECT_EQ(balancer_.explain(now_, nodes_, jobs_, 100).code(), "cpu_level");
  for (JobFigures& job : jobs_) {
    job.level = CpuLevel::kV3;
    job.unfit_nodes = {"n3"};
  }
  settle(30);
  EXPECT_THAT(spread(), ElementsAre(2, 2, 0, 0));
  const local::TellPlacement told = balancer_.placement(now_, nodes_, jobs_);
  for (const auto& [pid, code] : told.stay_codes())
    EXPECT_NE(code, "cpu_level") << "a lower level was its advice";
}

TEST_F(UnlikeCpus, AUsersJobsDoNotStartWhereARunningOneLacksAnInstruction) {
  owner_["n3"] = owner_["n4"] = 1;
  give({"zen3", "haswell", "zen3", "zen3"}, CpuLevel::kV3);
  jobs("n1", 1);
  jobs_[0].unfit_nodes = {"n2"};
  settle(5);
  WantedPlace wanted;
  wanted.uid = jobs_[0].uid;
  EXPECT_FALSE(balancer_.free_node(now_, nodes_, wanted));
  ++wanted.uid;
  EXPECT_EQ(*balancer_.free_node(now_, nodes_, wanted), "n2");
}

TEST_F(BalancerTest, JobsLeaveHyperthreadsForIdleCores) {
  nodes_.resize(2);
  for (KnownNode& known : nodes_) {
    Load& load = known.vector.load;
    load.cpus = 8, load.slow_cpus = 4, load.slow_worth = 0.25;
  }
  jobs("n1", 8);
  EXPECT_EQ(settle(60), 4);
  EXPECT_THAT(spread(), ElementsAre(4, 4));
}

TEST(Slowness, GuestsOfABusyNodeGetWhatTheirWeightGives) {
  Place place;
  place.owner = 1;
  EXPECT_NEAR(slowness(place, 1), 11, 1e-9);
}

}  // namespace
}  // namespace drover::balancer_cpus_test
