#include "loadd/vms/vm_balancer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "common/local/vm_status.h"

namespace drover::vm_balancer_test {

using namespace std::chrono_literals;
using testing::HasSubstr;

constexpr std::uint64_t kGb = 1'000'000'000;

/// Hosts of 2 CPUs and 64 GB, whose figures follow their VMs. A migration takes no time.
struct Hosts {
  explicit Hosts(int count) {
    settings.patterns = {"vm*"};
    for (int i = 0; i < count; ++i) {
      local::Node& node = *nodes.add_nodes();
      node.set_node("h" + std::to_string(i));
      node.set_state("alive");
      node.set_cpus(2);
      node.set_speed(1);
      node.set_total_bytes(64 * kGb);
      node.set_free_bytes(62 * kGb);
      settings.hosts.push_back({node.node(), ""});
    }
  }

  local::Node& host(int i) { return *nodes.mutable_nodes(i); }

  void start(int count, double load = 1, std::uint64_t memory = kGb, const char* name = "vm") {
    for (int i = 0; i < count; ++i) {
      local::Vm& vm = vms.emplace_back();
      vm.set_name(name + std::to_string(vms.size()));
      vm.set_uuid(vm.name());
      vm.set_host("h0");
      vm.set_running(true);
      vm.set_vcpus(4);
      vm.set_load(load);
      vm.set_memory_bytes(memory);
    }
  }

  HostView view(local::Node node) const {
    if (node.node() == silent) return view_host(silent, nodes, unreachable("silent"), settings);
    HostSample sample = common;
    for (const local::Vm& vm : vms) {
      if (vm.host() != node.node()) continue;
      sample.vms.push_back(vm);
      node.set_load(node.load() + vm.load());
      node.set_free_bytes(node.free_bytes() - vm.memory_bytes());
    }
    local::NodeList list;
    *list.add_nodes() = node;
    return view_host(node.node(), list, sample, settings);
  }

  /// The number of migrations that were tried.
  int run(std::chrono::seconds time) {
    const int before = history.moves_size();
    for (const auto end = now + time; now < end; now += kVmPeriod) {
      views.clear();
      for (const local::Node& node : nodes.nodes()) views.push_back(view(node));
      auto move = balancer.decide(now, views, history, {});
      if (!move) continue;
      move->set_id(history.moves_size() + 1);
      move->set_when_ms(now.time_since_epoch().count());
      if (move->to() == broken)
        move->set_error("no disk");
      else
        std::ranges::find(vms, move->uuid(), &local::Vm::uuid)->set_host(move->to());
      *history.add_moves() = *move;
    }
    return history.moves_size() - before;
  }

  auto on(const std::string& name) const { return std::ranges::count(vms, name, &local::Vm::host); }
  std::string first_note() const { return views[0].vms.at(0).note(); }

  VmSettings settings;
  local::NodeList nodes;
  std::vector<local::Vm> vms;
  HostSample common;  ///< what all hosts report, beside their VMs
  std::string broken, silent;
  local::VmHistory history;
  std::vector<HostView> views;
  VmBalancer balancer{60s};
  VmBalancer::WallTime now{1h};
};

TEST(VmBalancer, MovesOneVmForEachImbalanceThatHasLasted) {
  Hosts hosts(2);
  hosts.start(5);
  EXPECT_EQ(hosts.run(55s), 0);
  EXPECT_EQ(hosts.run(60s), 1);
  EXPECT_EQ(hosts.run(1h), 1);
  EXPECT_EQ(hosts.on("h1"), 2);
}

TEST(VmBalancer, IgnoresBursts) {
  Hosts hosts(2);
  hosts.start(2);
  for (int burst = 0; burst < 20; ++burst) {
    hosts.host(0).set_load(burst % 2 == 0 ? 8 : 0);
    EXPECT_EQ(hosts.run(40s), 0);
  }
}

TEST(VmBalancer, LeavesToJobsWhatTheyMend) {
  Hosts hosts(2);
  hosts.start(2);
  hosts.host(0).set_load(4);
  hosts.host(0).set_guest_load(4);
  EXPECT_EQ(hosts.run(10min), 0);
  hosts.host(0).set_guest_load(0);
  hosts.host(1).set_load(6);
  hosts.host(1).set_guest_load(6);
  EXPECT_EQ(hosts.run(10min), 0);
}

TEST(VmBalancer, ALargeVmWaitsLongerAndNeedsRoom) {
  Hosts hosts(2);
  hosts.start(2, 2, 20 * kGb);
  hosts.host(1).set_free_bytes(22 * kGb);
  EXPECT_EQ(hosts.run(10min), 0);
  EXPECT_EQ(hosts.first_note(), "h1 has too little free memory");
  hosts.host(1).set_free_bytes(62 * kGb);
  EXPECT_EQ(hosts.run(6min), 0);
  EXPECT_EQ(hosts.run(1min), 1);
}

TEST(VmBalancer, RelievesAHostThatIsShortOfMemory) {
  Hosts hosts(2);
  hosts.start(6, 0, 10 * kGb);
  ASSERT_EQ(hosts.run(20min), 1);
  EXPECT_EQ(hosts.history.moves(0).reason(), "h0 is short of memory");
}

TEST(VmBalancer, ADrainTakesAllNamedVmsPastABrokenHost) {
  Hosts hosts(4);
  hosts.start(3, 0);
  hosts.start(4, 1, kGb, "other");
  hosts.broken = "h1";
  hosts.host(2).set_state("suspect");
  EXPECT_EQ(hosts.run(10min), 0);
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(30s), 6);
  EXPECT_EQ(hosts.on("h3"), 3);
  EXPECT_EQ(hosts.run(10min), 0);
}

TEST(VmBalancer, AFailureIsRepeatedEverLaterOrByANewDrain) {
  Hosts hosts(2);
  hosts.start(1);
  hosts.broken = "h1";
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(1min), 1);
  EXPECT_THAT(hosts.first_note(), HasSubstr("no disk"));
  EXPECT_EQ(hosts.run(2min), 1);
  EXPECT_EQ(hosts.run(1min), 1);
  hosts.host(0).set_draining(false);
  EXPECT_EQ(hosts.run(5s), 0);
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(5s), 1);
}

TEST(VmBalancer, WaitsForSomebodyElsesMigrationButNotForACopyThatIsLeftOver) {
  Hosts hosts(2);
  hosts.start(2);
  hosts.host(0).set_draining(true);
  hosts.vms.push_back(hosts.vms.back());
  hosts.vms.back().set_host("h1");
  hosts.vms.back().set_migrating(true);
  EXPECT_EQ(hosts.run(10min), 0);
  EXPECT_EQ(hosts.balancer.duplicate(), "");
  hosts.vms.back().set_migrating(false);
  EXPECT_EQ(hosts.run(1min), 1);
  EXPECT_EQ(hosts.balancer.duplicate(), "vm2");
}

TEST(VmBalancer, AMigrationThatHangsHoldsUpOthersOnlyUntilItIsOverdue) {
  Hosts hosts(2);
  hosts.start(1, 1, 6 * kGb);
  hosts.start(1);
  hosts.host(0).set_draining(true);
  hosts.vms.front().set_migrating(true);
  EXPECT_EQ(hosts.run(20min), 0);
  EXPECT_EQ(hosts.run(1h), 1);
  EXPECT_EQ(hosts.vms.back().host(), "h1");
  EXPECT_THAT(hosts.first_note(), HasSubstr("does not end"));
  hosts.vms.front().set_migrating(false);
  EXPECT_EQ(hosts.run(5s), 1);
}

TEST(VmBalancer, AMissedSampleDoesNotGiveAMigrationItsTimeAnew) {
  Hosts hosts(2);
  hosts.start(1);
  hosts.vms.front().set_migrating(true);
  for (int i = 0; i < 4; ++i) {
    hosts.silent = "h0";
    hosts.run(5s);
    EXPECT_FALSE(hosts.balancer.is_migrating());
    hosts.silent = "";
    hosts.run(5min);
  }
  EXPECT_TRUE(hosts.balancer.is_overdue("vm1"));
  hosts.silent = "h0";
  hosts.vms.front().set_host("h1");
  hosts.vms.front().set_migrating(false);
  hosts.run(5s);
  EXPECT_FALSE(hosts.balancer.is_overdue("vm1"));
}

TEST(VmBalancer, ItsOwnMigrationBecomesOverdueEvenIfNoHostListsTheVm) {
  Hosts hosts(2);
  hosts.history.mutable_under_way()->set_uuid("vm1");
  hosts.run(10min);
  EXPECT_FALSE(hosts.balancer.is_overdue("vm1"));
  hosts.run(5s);
  EXPECT_TRUE(hosts.balancer.is_overdue("vm1"));
}

TEST(VmBalancer, NothingIsTunnelledUnderXen) {
  Hosts hosts(2);
  hosts.start(1);
  hosts.common.xen = {.cpus = 2, .free_bytes = 60. * kGb, .total_bytes = 64. * kGb};
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(1h), 0);
  EXPECT_THAT(hosts.first_note(), HasSubstr("vm-tunnel = no"));
  hosts.settings.tunnel = false;
  EXPECT_EQ(hosts.run(5s), 1);
}

TEST(VmBalancer, AVmWithAnObstacleStaysAndSaysWhy) {
  Hosts hosts(2);
  hosts.start(2);
  hosts.common.obstacles.emplace("vm1", refusal("its disk is local"));
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(1h), 1);
  EXPECT_EQ(hosts.first_note(), "its disk is local");
}

TEST(VmBalancer, DoesNotGiveAwayMemoryThatVmsHaveNotTouchedYet) {
  Hosts hosts(2);
  hosts.start(2, 0, 30 * kGb);
  hosts.vms.back().set_host("h1");
  hosts.host(1).set_free_bytes((30 + 60) * kGb);
  hosts.host(0).set_draining(true);
  EXPECT_EQ(hosts.run(1min), 0);
}

TEST(VmBalancer, AnySteadyLoadComesToRest) {
  for (unsigned seed = 1; seed <= 30; ++seed) {
    std::mt19937 random(seed);
    Hosts hosts(2 + random() % 3);
    for (local::Node& node : *hosts.nodes.mutable_nodes()) {
      node.set_cpus(1 << random() % 4);
      node.set_speed(0.5 + random() % 10 / 10.0);
    }
    for (int i = 0; i < 10; ++i) hosts.start(1, random() % 40 / 10.0, (1 + random() % 4) * kGb);
    EXPECT_LE(hosts.run(1h), 20) << seed;
    EXPECT_EQ(hosts.run(20min), 0) << seed;
  }
}

TEST(VmLeader, IsTheFirstHostThatIsNotGone) {
  Hosts hosts(3);
  hosts.host(0).set_state("suspect");
  EXPECT_EQ(leader_of(hosts.settings, hosts.nodes), "h0");
  hosts.host(0).set_state("dead");
  EXPECT_EQ(leader_of(hosts.settings, hosts.nodes), "h1");
}

}  // namespace drover::vm_balancer_test
