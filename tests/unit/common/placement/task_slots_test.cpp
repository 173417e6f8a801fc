#include "common/placement/task_slots.h"

#include <gtest/gtest.h>

namespace drover::task_slots_test {
namespace {

using Counts = std::map<std::string, int>;

class TaskSlotsTest : public testing::Test {
 protected:
  /// An idle one, behind a link of 8 MB/s.
  local::Slots::Node& add(const std::string& name, double cpus) {
    local::Slots::Node& node = name == "home" ? *told_.mutable_home() : *told_.add_nodes();
    node.set_name(name);
    node.set_is_open(true);
    node.set_cpus(cpus);
    node.set_seconds_per_byte(1 / 8e6);
    for (int tasks = 1; tasks <= most_tasks(cpus); ++tasks)
      node.add_costs(static_cast<float>(tasks <= cpus ? 1 : (2 * tasks - 1) / cpus));
    return node;
  }

  /// Tasks get the pids from 1 on.
  Counts start(int programs, const TaskDemand& demand = {}) {
    told_.set_hysteresis(0.15);
    slots_.update(told_);
    Counts counts;
    for (int i = 0; i < programs; ++i) {
      const auto choice = slots_.choose(wish_, demand, now_);
      if (!choice.node.empty()) slots_.begin(++last_, choice.node, demand);
      const bool stays = choice.node.empty() && !choice.is_pending;
      wish_.at_home += stays ? 1 : 0;
      wish_.waiting += choice.is_pending ? 1 : 0;
      ++counts[stays ? "home" : choice.is_pending ? "waits" : choice.node];
    }
    return counts;
  }

  local::Slots told_;
  TaskWish wish_{"build"};
  TaskSlots slots_;
  TaskSlots::Clock::time_point now_;
  pid_t last_ = 0;
};

TEST_F(TaskSlotsTest, ANodeThatHasTasksGetsMoreUntilHalfOfItsCpusAreBusy) {
  add("home", 1), add("a", 8), add("b", 8), add("c", 8);
  EXPECT_EQ(start(7), (Counts{{"home", 1}, {"a", 4}, {"b", 2}}));
}

TEST_F(TaskSlotsTest, PassesOverNodesThatAreClosedFullOrNotAllowed) {
  add("home", 1), add("other", 8);
  add("closed", 8).set_is_open(false);
  add("full", 8).set_free_bytes(0);
  wish_.only_nodes = {"closed", "full"};
  EXPECT_EQ(start(8), (Counts{{"home", 2}, {"waits", 6}}));
}

TEST_F(TaskSlotsTest, OtherJobsTakeHomesSlotsAndItsOwnProcessesThatHaveLeftDoNot) {
  add("home", 4), add("a", 8);
  (*told_.mutable_jobs())["other"].set_at_home(3);
  EXPECT_EQ(start(3), (Counts{{"home", 1}, {"a", 2}}));
  (*told_.mutable_jobs())["build"].set_away(1);
  EXPECT_EQ(start(1), (Counts{{"home", 1}}));
  wish_ = {.job = "third", .others_lately = 4};
  EXPECT_EQ(start(1), (Counts{{"a", 1}}));
}

TEST_F(TaskSlotsTest, AFloodWaits) {
  add("home", 1), add("a", 2);
  EXPECT_GT(start(100)["waits"], 70);
}

TEST_F(TaskSlotsTest, ANodeTakesOnlyTheTasksThatItHasMemoryFor) {
  add("home", 1), add("a", 32).set_free_bytes(TaskSlots::kBytesOfTask + 1'000'000'000);
  const TaskDemand large{1, 0, 300'000'000};
  EXPECT_EQ(start(20, large)["a"], 3);
  // They have taken their memory, which must not count twice.
  told_.mutable_nodes(0)->set_free_bytes(TaskSlots::kBytesOfTask + 100'000'000);
  EXPECT_EQ(start(5, large)["a"], 0);
  slots_.end(1, /*has_node_failed=*/false, now_);
  EXPECT_EQ(start(5, large)["a"], 1);
}

TEST_F(TaskSlotsTest, ANodeThatHasFailedRests) {
  add("home", 0.2), add("a", 2);
  start(1);
  slots_.end(1, /*has_node_failed=*/true, now_);
  EXPECT_EQ(start(1), (Counts{{"home", 1}}));
  now_ += TaskSlots::kFirstRest;
  EXPECT_EQ(start(1), (Counts{{"a", 1}}));
}

TEST_F(TaskSlotsTest, OfCommandsThatReadMuchOnlyAsManyLeaveAsTheLinkServes) {
  add("home", 1), add("a", 8);
  const TaskDemand reader{1, 60e6};
  EXPECT_EQ(start(8, reader), (Counts{{"home", 2}, {"a", 1}, {"waits", 5}}));
  EXPECT_EQ(slots_.choose(wish_, reader, now_).reason, Reason::kLinkBound);
  EXPECT_EQ(start(1, {1, 1e4}), (Counts{{"a", 1}}));
}

TEST_F(TaskSlotsTest, TasksThatShareAFullLinkComeBackUntilOneHasItToItself) {
  add("home", 1), add("a", 8);
  int away = start(8)["a"];
  for (pid_t task = 1; task <= last_; ++task) {
    if (!slots_.has_lost(task, wish_, {0.02, 0.98, 1.2e6})) continue;
    slots_.end(task, false, now_);
    ++wish_.at_home;
    --away;
  }
  EXPECT_LE(away, 1);
}

TEST_F(TaskSlotsTest, AWaitForSoftwareEndsATaskOnlyWhenHomeHasACpuFree) {
  add("home", 1), add("a", 8);
  start(2);
  EXPECT_FALSE(slots_.has_lost(1, wish_, {1.5, 20, 0}));
  wish_.at_home = 0;
  EXPECT_FALSE(slots_.has_lost(1, wish_, {1.5, 21, 0})) << "its work is worth more than a second";
  TaskWish named = wish_;
  named.node = "a";
  EXPECT_FALSE(slots_.has_lost(1, named, {1.5, 30, 0}));
  EXPECT_TRUE(slots_.has_lost(1, wish_, {1.5, 31, 0}));
}

}  // namespace
}  // namespace drover::task_slots_test
