// A handful of nodes with real signatures, whose messages are carried by hand.
#include "loadd/gossip/gossip.h"

#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <map>

namespace drover::gossip_test {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;

class GossipTest : public ::testing::Test {
 protected:
  struct Node final : GossipOutside {
    GossipTest* test = nullptr;
    std::string name;
    NodeKeys keys = *NodeKeys::generate();
    std::uint64_t incarnation = 0;
    std::string list;  // that came from others
    std::unique_ptr<Gossip> gossip;

    void send(const std::string& to, GossipMessage message) override {
      EXPECT_EQ(encode_message(message).size(), encoded_size(message));
      if (test->reaches(name, to)) test->under_way_.push_back({name, to, encode_message(message)});
    }
    void newer_membership(std::string file) override { list = std::move(file); }
  };
  struct Message {
    std::string from;
    std::string to;
    Bytes bytes;
  };

  void SetUp() override {
    for (const char* name : {"n1", "n2", "n3", "n4"}) {
      nodes_[name].name = name;
      nodes_[name].test = this;
      ASSERT_TRUE(list_.add({name, nodes_[name].keys.public_keys(), "lab", {{"192.0.2.1", 1, 2}}}));
    }
    members_ = members();
  }

  std::shared_ptr<const GossipMembers> members() const {
    return std::make_shared<const GossipMembers>(std::make_shared<const Membership>(list_),
                                                 *list_.sign(admin_));
  }
  GossipId id(const std::string& name) { return gossip_id(nodes_[name].keys.public_keys()); }

  std::shared_ptr<VectorSignatures> signatures(const std::string& name, std::uint64_t incarnation) {
    const Ed25519Key key = *Ed25519Key::generate();
    return std::make_shared<CertifiedSignatures>(
        id(name), key,
        *certify_loadd(nodes_[name].keys.identity(), name, incarnation, key.public_key()));
  }
  void start(const std::string& name) {
    Node& node = nodes_[name];
    node.gossip = std::make_unique<Gossip>(GossipSettings{}, name, members_,
                                           signatures(name, ++node.incarnation), node, 7);
  }
  void start_all() {
    for (auto& [name, node] : nodes_) start(name);
  }

  /// Everybody speaks when it is due, and everything arrives.
  void run(milliseconds length) {
    for (const milliseconds end = now_ + length; now_ < end; now_ += 10ms) {
      for (auto& [name, node] : nodes_) {
        if (!node.gossip || stopped_ == name || time().steady < node.gossip->due()) continue;
        NodeVector vector;
        vector.load.runnable = load_;
        node.gossip->say(vector, time());
        node.gossip->tick(time());
      }
      deliver();
    }
  }
  void deliver() {
    std::deque<Message> held_up;
    for (; !under_way_.empty(); under_way_.pop_front()) {
      const Message& message = under_way_.front();
      Node& to = nodes_[message.to];
      if (stopped_ == message.to)
        held_up.push_back(message);
      else if (to.gossip)
        to.gossip->received(message.from, message.bytes, time());
    }
    under_way_ = std::move(held_up);
  }
  bool reaches(const std::string& from, const std::string& to) const {
    return !cut_ || !cut_(from, to);
  }
  GossipTime time() const { return {now_ + 5000s, now_}; }
  KnownNode known(const std::string& who, const std::string& whom) {
    return *nodes_[who].gossip->node(whom, time());
  }
  NodeHealth health(const std::string& who, const std::string& whom) {
    return known(who, whom).health;
  }

  Ed25519Key admin_ = *Ed25519Key::generate();
  Membership list_ = *Membership::create();
  std::shared_ptr<const GossipMembers> members_;
  std::map<std::string, Node> nodes_;
  std::deque<Message> under_way_;
  std::function<bool(const std::string&, const std::string&)> cut_;
  std::string stopped_;
  milliseconds now_{1000};
  double load_ = 1;
};

TEST_F(GossipTest, EveryNodeHearsOfEveryOther) {
  start_all();
  run(3s);
  for (const auto& [name, node] : nodes_) {
    for (const KnownNode& other : node.gossip->nodes(time())) {
      EXPECT_EQ(other.health, NodeHealth::kAlive) << name << " of " << other.vector.node;
      EXPECT_LE(other.age, 2s);
      EXPECT_EQ(other.zone, "lab");
    }
    EXPECT_EQ(node.gossip->freshest(10, time()).size(), 3U);
  }
}

TEST_F(GossipTest, NewsComesByOthersWhereThereIsNoWay) {
  cut_ = [](const std::string& a, const std::string& b) {
    return (a == "n1" && b == "n2") || (a == "n2" && b == "n1");
  };
  start_all();
  run(20s);
  EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
  EXPECT_EQ(known("n1", "n2").vector.load.runnable, 1);
  EXPECT_LE(known("n1", "n2").age, 3s);
}

TEST_F(GossipTest, ADeadNodeIsBuriedAndReturnsByANewLife) {
  start_all();
  run(3s);
  nodes_["n4"].gossip.reset();
  run(3s);
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kSuspect);
  run(12s);
  for (const char* name : {"n1", "n2", "n3"}) EXPECT_EQ(health(name, "n4"), NodeHealth::kDead);
  start("n4");
  run(5s);
  for (const char* name : {"n1", "n2", "n3"}) EXPECT_EQ(health(name, "n4"), NodeHealth::kAlive);
}

TEST_F(GossipTest, APausedNodeIsNotBuriedAndBuriesNobody) {
  start_all();
  run(3s);
  stopped_ = "n4";
  run(5s);
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kSuspect);
  stopped_.clear();
  for (int i = 0; i < 15; ++i) {
    run(1s);
    for (const auto& [name, node] : nodes_)
      for (const KnownNode& other : node.gossip->nodes(time()))
        EXPECT_NE(other.health, NodeHealth::kDead) << name << " of " << other.vector.node;
  }
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kAlive);
}

TEST_F(GossipTest, ANodeThatLeavesSaysSo) {
  start_all();
  run(3s);
  nodes_["n4"].gossip->leave(time());
  nodes_["n4"].gossip.reset();
  deliver();
  for (const char* name : {"n1", "n2", "n3"}) EXPECT_EQ(health(name, "n4"), NodeHealth::kDead);
}

TEST_F(GossipTest, TheTwoHalvesOfAClusterFindEachOtherAgain) {
  start_all();
  run(3s);
  cut_ = [](const std::string& a, const std::string& b) { return (a < "n3") != (b < "n3"); };
  run(30s);
  EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
  EXPECT_EQ(health("n1", "n3"), NodeHealth::kDead);
  cut_ = nullptr;
  run(25s);
  for (const auto& [name, node] : nodes_)
    for (const KnownNode& other : node.gossip->nodes(time()))
      EXPECT_EQ(other.health, NodeHealth::kAlive) << name << " of " << other.vector.node;
}

TEST_F(GossipTest, ANewerListArrivesInPieces) {
  start_all();
  run(2s);
  ASSERT_TRUE(list_.revoke("n4"));
  // Long enough for several pieces.
  const std::vector<NodeAddress> addresses(kMaxAddresses, {std::string(200, 'a'), 1, 2});
  for (int i = 0; i < 40; ++i)
    ASSERT_TRUE(list_.add(
        {"more-" + std::to_string(i), NodeKeys::generate()->public_keys(), "lab", addresses}));
  nodes_["n1"].gossip->set_members(members());
  run(4s);
  EXPECT_EQ(nodes_["n2"].list, members()->file());
  EXPECT_FALSE(nodes_["n1"].gossip->node("n4", time()));
  EXPECT_EQ(health("n1", "n3"), NodeHealth::kAlive);
}

TEST_F(GossipTest, ARevokedNodeFallsSilentAndRests) {
  start_all();
  run(2s);
  ASSERT_TRUE(list_.revoke("n4"));
  Gossip& revoked = *nodes_["n4"].gossip;
  revoked.set_members(members());
  run(2s);
  const std::uint64_t sent = revoked.counters().messages_sent;
  for (int i = 0; i < 3; ++i) {
    revoked.tick(time());
    EXPECT_GT(revoked.due(), time().steady);
    now_ = revoked.due();
  }
  EXPECT_EQ(revoked.counters().messages_sent, sent);
}

TEST_F(GossipTest, ANodeThatIsThereTwiceIsFencedUntilItsTermEnds) {
  start_all();
  run(3s);
  // A copy that hears what is said to the first, from the time before the first's last start.
  start("n4");
  run(3s);
  Node copy;
  copy.name = "n4";
  copy.test = this;
  copy.gossip = std::make_unique<Gossip>(GossipSettings{}, "n4", members_,
                                         signatures("n4", nodes_["n4"].incarnation), copy, 8);
  std::swap(copy.gossip, nodes_["n4"].gossip);
  run(5s);
  EXPECT_TRUE(nodes_["n4"].gossip->fenced());
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kFenced);
  start("n4");
  run(5s);
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kFenced);
  nodes_["n4"].incarnation = next_incarnation(nodes_["n4"].incarnation, true);
  start("n4");
  run(5s);
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kAlive);
}

TEST_F(GossipTest, ACopyThatNothingIsSaidToIsNoticedAsWell) {
  start_all();
  run(3s);
  // With an address of its own, which no list names, and started after the first.
  Node copy;
  copy.name = "n4";
  copy.test = this;
  copy.gossip = std::make_unique<Gossip>(GossipSettings{}, "n4", members_,
                                         signatures("n4", nodes_["n4"].incarnation + 1), copy, 8);
  for (int i = 0; i < 15; ++i) {
    copy.gossip->say({}, time());
    copy.gossip->tick(time());
    run(1s);
  }
  EXPECT_TRUE(nodes_["n4"].gossip->fenced());
  EXPECT_EQ(health("n1", "n4"), NodeHealth::kFenced);
}

TEST_F(GossipTest, NobodySpeaksForAnother) {
  start_all();
  run(3s);
  // n3 says that n2 is idle and draws all jobs to itself.
  NodeVector lie;
  lie.incarnation = 1;
  lie.sequence = 1'000'000;
  const Bytes body = encode_vector(lie, id("n2"), Parting::kNone);
  const auto signature = signatures("n3", 9)->sign(body);
  GossipMessage message;
  message.vectors.push_back({*parse_vector(body, *signature), 0ms});
  load_ = 2;
  run(2s);
  nodes_["n1"].gossip->received("n3", message, time());
  EXPECT_EQ(nodes_["n1"].gossip->counters().vectors_refused, 1U);
  EXPECT_EQ(known("n1", "n2").vector.load.runnable, 2);
  // Of a life that nobody has certified, even less.
  lie.incarnation = 77;
  message.vectors[0].said = *parse_vector(encode_vector(lie, id("n2"), Parting::kNone), *signature);
  nodes_["n1"].gossip->received("n3", message, time());
  run(2s);
  EXPECT_EQ(known("n1", "n2").vector.incarnation, 1U);
  EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
}

TEST_F(GossipTest, NodesThatAreNotInTheListTakeNoRoom) {
  start_all();
  run(2s);
  for (GossipId i = 1; i < 5000; i += 64) {
    GossipMessage message;
    for (GossipId j = i; j < i + 64; ++j)
      message.vectors.push_back({*parse_vector(encode_vector({}, j, Parting::kNone), {}), 0ms});
    nodes_["n1"].gossip->received("n2", message, time());
  }
  EXPECT_EQ(nodes_["n1"].gossip->nodes(time()).size(), 4U);
  EXPECT_EQ(nodes_["n1"].gossip->table().heard_of(), 3U);
}

TEST_F(GossipTest, AFloodIsNotRead) {
  start_all();
  run(2s);
  for (int i = 0; i < 1000; ++i) nodes_["n1"].gossip->received("n2", GossipMessage{}, time());
  EXPECT_GE(nodes_["n1"].gossip->counters().messages_refused, 700U);
  nodes_["n1"].gossip->received("stranger", GossipMessage{}, time());
  run(20s);
  EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
}

TEST_F(GossipTest, AMessageFullOfForgedVectorsIsNotCheckedToItsEnd) {
  start_all();
  run(2s);
  GossipMessage message;
  NodeVector lie;
  lie.incarnation = 1;
  for (lie.sequence = 1000; message.vectors.size() < kMaxGossipVectors; ++lie.sequence)
    message.vectors.push_back(
        {*parse_vector(encode_vector(lie, id("n2"), Parting::kNone), {}), 0ms});
  nodes_["n1"].gossip->received("n3", message, time());
  EXPECT_EQ(nodes_["n1"].gossip->counters().vectors_refused, 1U);
}

TEST_F(GossipTest, WhoSpeaksIsNotBuriedByWhatALiarSays) {
  start_all();
  run(3s);
  for (int i = 0; i < 200; ++i) {
    GossipMessage lie;
    for (const char* accuser : {"n3", "n4"})
      lie.accusations.push_back({id("n2"), id(accuser), 60s});
    nodes_["n1"].gossip->received("n3", lie, time());
    run(100ms);
    EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
  }
}

TEST_F(GossipTest, ALiarCannotKeepOthersUnderSuspicion) {
  start_all();
  run(3s);
  for (int i = 0; i < 50; ++i) {
    GossipMessage lie;
    for (const char* accuser : {"n3", "n4"})
      lie.accusations.push_back({id("n2"), id(accuser), 0ms});
    nodes_["n1"].gossip->received("n3", lie, time());
    EXPECT_EQ(health("n1", "n2"), NodeHealth::kAlive);
    run(100ms);
  }
}

TEST_F(GossipTest, NoKeyIsKeptOfANodeThatHasLeft) {
  const auto known = signatures("n1", 1);
  Gossip gossip(GossipSettings{}, "n1", members_, known, nodes_["n1"], 7);
  NodeVector vector;
  vector.incarnation = 1;
  GossipMessage forged;
  forged.vectors.push_back(
      {*parse_vector(encode_vector(vector, id("n2"), Parting::kNone), {}), 0ms});
  gossip.received("n3", forged, time());
  GossipMessage certificate;
  certificate.certificates.push_back(
      {id("n2"), signatures("n2", 1)->certificates(id("n2")).front()});
  gossip.received("n3", certificate, time());
  EXPECT_EQ(known->certificates(id("n2")).size(), 1U);

  ASSERT_TRUE(list_.revoke("n2"));
  gossip.set_members(members());
  EXPECT_EQ(known->certificates(id("n2")).size(), 0U);
  EXPECT_EQ(known->certificates(id("n1")).size(), 1U);
}

TEST_F(GossipTest, ALiarCannotMakeOthersWordsOld) {
  start_all();
  run(3s);
  cut_ = [](const std::string&, const std::string& to) { return to == "n1"; };
  run(2s);
  const SharedVector newest = nodes_["n3"].gossip->table()[*members_->find("n2")].said;
  GossipMessage lie;
  lie.vectors.push_back({newest, 1'000'000s});
  nodes_["n1"].gossip->received("n3", lie, time());
  EXPECT_EQ(known("n1", "n2").vector.sequence, newest->sequence);
  EXPECT_LE(known("n1", "n2").age, 4s);
}

TEST_F(GossipTest, AnIdleNodeThatAnswersSlowlyIsNotBelieved) {
  start_all();
  load_ = 0;
  run(5s);
  EXPECT_EQ(known("n1", "n2").vector.load.runnable, 0);
  // Answers of n2 take half a second.
  for (int i = 0; i < 20; ++i) {
    stopped_ = "n2";
    run(450ms);
    stopped_.clear();
    run(550ms);
  }
  EXPECT_GT(known("n1", "n2").vector.load.runnable, 0);
}

}  // namespace
}  // namespace drover::gossip_test
