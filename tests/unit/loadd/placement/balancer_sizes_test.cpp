#include "tests/unit/loadd/placement/balancer_fixture.h"

namespace drover::balancer_sizes_test {
namespace {

class LargeNodesTest : public BalancerTest {
 protected:
  LargeNodesTest() {
    for (KnownNode& known : nodes_) {
      known.vector.load.cpus = known.vector.node == "n1" ? 1 : 32;
      known.vector.load.free_bytes = known.vector.load.total_bytes = 500'000 * kMb;
    }
  }
};

TEST_F(LargeNodesTest, LargeMovesWaitForEachOtherButSmallOnesPass) {
  for (int i = 0; i < 4; ++i) job("n1").memory = 500 * kMb;
  ASSERT_EQ(decide().size(), 2U);
  jobs("n1", 3);
  const auto orders = decide();
  EXPECT_EQ(orders.size(), 3U);
  for (const MoveOrder& order : orders) EXPECT_EQ(figures(order.pid).memory, 20 * kMb);
}

TEST_F(LargeNodesTest, MoreMovesAreUnderWayUnlessTheirNumberIsSet) {
  for (int i = 0; i < 90; ++i) job("n1").memory = kMb;
  EXPECT_EQ(settle(1), 49);
  ASSERT_TRUE(tune(balancer_.settings(), "moves-at-once", 5));
  EXPECT_EQ(settle(1), 5);
}

TEST_F(LargeNodesTest, AHugeJobMovesOnlyForAnImbalanceThatLasts) {
  job("n1").memory = 32'000 * kMb;
  jobs_[0].lived = CpuSeconds(10'000);
  for (int i = 0; i < 10; ++i) {
    owner_["n1"] = 1;
    EXPECT_EQ(settle(60), 0);
    owner_["n1"] = 0;
    EXPECT_EQ(settle(60), 0);
  }
  owner_["n1"] = 1;
  EXPECT_EQ(settle(600), 1);
}

TEST_F(LargeNodesTest, ConcurrentRefusalsCountAsOne) {
  nodes_.resize(2);
  jobs("n1", 20);
  const auto orders = decide();
  ASSERT_GE(orders.size(), 10U);
  for (const MoveOrder& order : orders)
    balancer_.move_ended(now_, order.pid, node_refusal("n2 is not responding"));
  EXPECT_EQ(settle(9), 0);
  EXPECT_GT(settle(2), 0);
}

}  // namespace
}  // namespace drover::balancer_sizes_test
