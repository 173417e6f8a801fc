#include "migrate/tasks/holder/task_placement.h"

#include <gtest/gtest.h>

#include "common/protocol.h"

namespace drover::task_placement_test {
namespace {

using namespace tasks;
using Counts = std::map<std::string, int>;

class TaskPlacementTest : public testing::Test {
 protected:
  local::Node& add(const std::string& name, double cpus) {
    local::Node& node = nodes_.emplace_back();
    node.set_node(name);
    node.set_self(name == "home");
    node.set_cpus(cpus);
    node.set_speed(1);
    node.set_newest_protocol(kFirstWithTasks);
    return node;
  }

  Counts start(int programs) {
    placement_.update(nodes_);
    Counts counts;
    for (int i = 0, at_home = 0; i < programs; ++i) {
      const auto choice = placement_.choose(job_, "", at_home, now_);
      if (!choice.node.empty()) placement_.begin(choice.node);
      const bool stays = choice.node.empty() && !choice.is_pending;
      at_home += stays ? 1 : 0;
      ++counts[stays ? "home" : choice.is_pending ? "waits" : choice.node];
    }
    return counts;
  }

  std::vector<local::Node> nodes_;
  control::AddJob job_;
  TaskPlacement placement_;
  TaskPlacement::Clock::time_point now_;
};

TEST_F(TaskPlacementTest, FillsHomeFirstAndThenEveryCpu) {
  add("home", 4), add("a", 16), add("b", 8);
  EXPECT_EQ(start(4), (Counts{{"home", 4}}));
  EXPECT_EQ(start(28), (Counts{{"home", 4}, {"a", 16}, {"b", 8}}));
}

TEST_F(TaskPlacementTest, AWeakHomeOnlyServes) {
  add("home", 0.2), add("a", 1.6);
  EXPECT_EQ(start(8), (Counts{{"a", 8}}));
}

TEST_F(TaskPlacementTest, OneAmongEquallyWeakNodesHasItsShare) {
  add("home", 0.2), add("a", 0.2);
  placement_.begin("a");
  EXPECT_EQ(start(1), (Counts{{"home", 1}}));
}

TEST_F(TaskPlacementTest, PassesOverNodesThatAreOldClosedBusyOrFull) {
  add("home", 1);
  add("old", 8).set_newest_protocol(kFirstWithTasks - 1);
  add("closed", 8).set_why_not("blocked");
  add("busy", 8).set_load(8);
  add("full", 8).set_total_bytes(1 << 30);
  EXPECT_EQ(start(8), (Counts{{"home", 8}}));
}

TEST_F(TaskPlacementTest, AFloodWaits) {
  add("home", 1), add("a", 2);
  EXPECT_GT(start(100)["waits"], 70);
}

TEST_F(TaskPlacementTest, ANodeThatHasFailedRests) {
  add("home", 0.2), add("a", 2);
  start(1);
  placement_.end("a", /*has_node_failed=*/true, now_);
  EXPECT_EQ(start(1), (Counts{{"home", 1}}));
  now_ += TaskPlacement::kFirstRest;
  EXPECT_EQ(start(1), (Counts{{"a", 1}}));
}

}  // namespace
}  // namespace drover::task_placement_test
