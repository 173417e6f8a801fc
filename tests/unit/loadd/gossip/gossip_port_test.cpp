// Three nodes on the loopback interface, by their real keys.
#include "loadd/gossip/gossip_port.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <map>

namespace drover::gossip_port_test {
namespace {

using namespace std::chrono_literals;

/// An address of this process alone, so that no other program's connections take its ports.
std::string host() {
  const int pid = ::getpid();
  return "127." + std::to_string(1 + (pid >> 16) % 250) + "." + std::to_string((pid >> 8) & 255) +
         "." + std::to_string(1 + (pid & 255) % 254);
}

class GossipPortTest : public ::testing::Test {
 protected:
  struct Node {
    NodeKeys keys = *NodeKeys::generate();
    std::uint16_t control_port = 0;
    std::uint64_t incarnation = 0;
    std::string stored_list;
    std::unique_ptr<GossipPort> port;
  };

  void SetUp() override {
    std::uint16_t port = 21000;
    for (const char* name : {"n1", "n2", "n3"}) {
      Node& node = nodes_[name];
      node.control_port = port += 2;
      ASSERT_TRUE(
          list_.add({name, node.keys.public_keys(), "lab", {{host(), 1, node.control_port}}}));
    }
  }

  void open(const std::string& name, double load) {
    Node& node = nodes_[name];
    const Ed25519Key signing = *Ed25519Key::generate();
    const auto certificate =
        certify_loadd(node.keys.identity(), name, ++node.incarnation, signing.public_key());
    ASSERT_TRUE(certificate);
    NodeVector vector;
    vector.load.cpus = 4;
    vector.load.runnable = load;
    GossipSettings settings;
    settings.period = 100ms;
    auto port = GossipPort::open(
        *loop_, settings, {name, node.keys.gossip(), signing, *certificate}, *list_.sign(admin_),
        admin_.public_key(), host(), gossip_port(node.control_port),
        {[vector] { return vector; }, [&node](const std::string& f) { node.stored_list = f; }});
    ASSERT_TRUE(port) << port.error().message();
    node.port = *std::move(port);
  }

  /// Runs the loop until `condition` holds; false after a while without it.
  bool wait(const std::function<bool()>& condition) {
    bool held = false;
    const auto check = loop_->every(10ms, [&] {
      held = condition();
      if (held) loop_->stop();
    });
    const auto limit = loop_->after(30s, [&] { loop_->stop(); });
    EXPECT_TRUE(loop_->run());
    return held;
  }
  /// What `who` knows of `whom`.
  KnownNode known(const std::string& who, const std::string& whom) {
    return *nodes_[who].port->gossip().node(whom, GossipPort::now());
  }

  std::unique_ptr<EventLoop> loop_ = *EventLoop::create();
  Ed25519Key admin_ = *Ed25519Key::generate();
  Membership list_ = *Membership::create();
  std::map<std::string, Node> nodes_;
};

TEST_F(GossipPortTest, NodesHearOfEachOtherAndOfOneThatLeavesAndReturns) {
  open("n1", 1);
  open("n2", 2);
  open("n3", 3);
  EXPECT_TRUE(wait([&] {
    return known("n1", "n3").vector.load.runnable == 3 &&
           known("n3", "n2").vector.load.runnable == 2 &&
           known("n2", "n1").health == NodeHealth::kAlive;
  }));
  nodes_["n3"].port.reset();
  EXPECT_TRUE(wait([&] { return known("n1", "n3").health == NodeHealth::kDead; }));
  open("n3", 5);
  EXPECT_TRUE(wait([&] {
    return known("n1", "n3").health == NodeHealth::kAlive &&
           known("n1", "n3").vector.load.runnable == 5;
  }));
}

TEST_F(GossipPortTest, ANewerListSpreadsAndEndsTheRevokedNodesPart) {
  open("n1", 1);
  open("n2", 2);
  open("n3", 3);
  ASSERT_TRUE(wait([&] { return known("n2", "n3").health == NodeHealth::kAlive; }));
  const std::string older = *list_.sign(admin_);
  ASSERT_TRUE(list_.revoke("n3"));
  const std::string newer = *list_.sign(admin_);
  ASSERT_TRUE(nodes_["n1"].port->set_membership(newer));
  EXPECT_TRUE(wait([&] { return nodes_["n2"].stored_list == newer; }));
  EXPECT_FALSE(nodes_["n2"].port->gossip().node("n3", GossipPort::now()));
  EXPECT_TRUE(nodes_["n2"].port->set_membership(newer));
  EXPECT_FALSE(nodes_["n2"].port->set_membership(older));
}

TEST_F(GossipPortTest, ANameWithASecondNodeElsewhereIsFenced) {
  open("n1", 1);
  open("n2", 2);
  ASSERT_TRUE(wait([&] { return known("n1", "n2").health == NodeHealth::kAlive; }));
  // A copy of n2 with its keys and its count of lives, elsewhere.
  const std::unique_ptr<GossipPort> first = std::move(nodes_["n2"].port);
  nodes_["n2"].incarnation = 0;
  nodes_["n2"].control_port = 21100;
  open("n2", 9);
  EXPECT_TRUE(wait([&] { return known("n1", "n2").health == NodeHealth::kFenced; }));
}

}  // namespace
}  // namespace drover::gossip_port_test
