#include "migrate/migrated/node/node_policy.h"

#include <gtest/gtest.h>

#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "common/cluster/loadd_certificate.h"
#include "migrate/migrated/jobs/automatic_moves.h"
#include "migrate/migrated/node/loadd_incarnation.h"

namespace drover::node_policy_test {
namespace {

class NodePolicyTest : public ::testing::Test {
 protected:
  NodePolicyTest() {
    char name[] = "/tmp/drover-policy-XXXXXX";
    directory_ = ::mkdtemp(name);
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }
  std::string path() const { return directory_ + "/policy"; }
  void write(const std::string& text) const { std::ofstream(path()) << text; }
  NodePolicy load(const std::string& boot = "one", bool block = false) const {
    auto policy = NodePolicy::load(path(), boot, block);
    EXPECT_TRUE(policy) << policy.error().message();
    return policy ? *policy : NodePolicy();
  }

  std::string directory_;
};

TEST_F(NodePolicyTest, IsWhatTheConfigurationSaysUntilAnythingIsSet) {
  EXPECT_FALSE(load().block());
  EXPECT_TRUE(load("one", true).block());
  EXPECT_FALSE(load("one", true).stay());
}

TEST_F(NodePolicyTest, WhatWasSetOutlivesTheDaemonAndGoesOverTheConfiguration) {
  NodePolicy policy = load("one", true);
  policy.set_block(false);
  policy.set_stay(true);
  EXPECT_FALSE(load("one", true).block());
  EXPECT_TRUE(load("two", true).stay());
}

TEST_F(NodePolicyTest, ASpeedIsKeptUntilItIsTakenBack) {
  ASSERT_TRUE(load().set_speed(2));
  EXPECT_EQ(load("two").speed(), 2);
  NodePolicy policy = load();
  EXPECT_FALSE(policy.set_speed(-1));
  EXPECT_FALSE(policy.set_speed(std::nan("")));
  EXPECT_EQ(policy.speed(), 2);
  ASSERT_TRUE(policy.set_speed(0));
  EXPECT_EQ(load().speed(), 0);
}

TEST_F(NodePolicyTest, ASparedNodeTakesNoGuestsAndItsJobsDoNotStay) {
  NodePolicy policy = load();
  policy.set_stay(true);
  policy.set_spare(true);
  EXPECT_TRUE(load().spare() && load().block());
  EXPECT_FALSE(load().stay());
  policy.set_stay(true);  // as before a shutdown
  policy.set_stay(false);
  EXPECT_TRUE(load().spare() && load().block());
  policy.set_spare(false);
  EXPECT_FALSE(load().spare() || load().block());
}

TEST_F(NodePolicyTest, DrainingBlocksUntilItIsCalledOffOrTheNodeIsBooted) {
  NodePolicy policy = load();
  policy.drain();
  EXPECT_TRUE(policy.block() && policy.draining());
  EXPECT_TRUE(load("one").block() && load("one").draining());
  EXPECT_FALSE(load("two").block() || load("two").draining());
  policy.set_block(false);
  EXPECT_FALSE(load("one").block() || load("one").draining());
}

TEST_F(NodePolicyTest, ABlockOutlivesTheDrainingThatCameAfterIt) {
  NodePolicy policy = load();
  policy.set_block(true);
  policy.drain();
  EXPECT_TRUE(load("two").block());
  EXPECT_FALSE(load("two").draining());
}

TEST_F(NodePolicyTest, WhatCannotBeWrittenIsInForceAndSavedLater) {
  NodePolicy policy = load();
  std::filesystem::remove_all(directory_);
  policy.set_stay(true);
  policy.drain();
  EXPECT_TRUE(policy.set_speed(2));
  EXPECT_TRUE(policy.stay() && policy.draining());
  EXPECT_FALSE(policy.saved());
  std::filesystem::create_directory(directory_);
  policy.save();
  EXPECT_TRUE(policy.saved());
  EXPECT_TRUE(load().stay() && load().draining());
  EXPECT_EQ(load().speed(), 2);
}

TEST_F(NodePolicyTest, ADamagedFileIsRefused) {
  for (const char* text :
       {"", "{", "[]", R"({"stay":1})", R"({"block":"yes"})", R"({"draining-in-boot":true})"}) {
    write(text);
    EXPECT_FALSE(NodePolicy::load(path(), "one", false)) << text;
  }
}

TEST_F(NodePolicyTest, NoIncarnationOfLoaddIsGivenOutTwice) {
  const std::string file = directory_ + "/incarnation";
  std::uint64_t last = 0;
  for (int i = 0; i < 3; ++i) {
    const auto next = take_incarnation(file);
    ASSERT_TRUE(next) << next.error().message();
    EXPECT_GT(*next, last);
    last = *next;
  }
  const auto cleared = begin_incarnation_term(file);
  ASSERT_TRUE(cleared);
  EXPECT_EQ(incarnation_term(*cleared), incarnation_term(last) + 1);
  EXPECT_EQ(*take_incarnation(file), *cleared + 1);
  for (const char* text : {"", "\n", "0\n", "-1\n", "7", "7 8\n", "99999999999999999999\n"}) {
    std::ofstream(file) << text;
    EXPECT_FALSE(take_incarnation(file)) << text;
  }
}

TEST(AutomaticMoves, AnOwnersWordOutweighsLoadds) {
  const NodePolicy policy;
  const auto may = [&](const JobOptions& options, const std::string& target) {
    return check_automatic_move(options, policy, target, "n1").ok();
  };
  EXPECT_TRUE(may({}, "n2"));
  EXPECT_TRUE(may({}, "home"));
  EXPECT_FALSE(may({.never_automatic = true}, "n2"));
  EXPECT_FALSE(may({.never_automatic = true}, "home"));
  EXPECT_TRUE(may({.only_nodes = {"n2", "n3"}}, "n3"));
  EXPECT_FALSE(may({.only_nodes = {"n2", "n3"}}, "n4"));
  EXPECT_FALSE(may({.only_nodes = {"n2", "n3"}}, "home"));
  EXPECT_TRUE(may({.only_nodes = {"n1", "n2"}}, "home"));
  EXPECT_TRUE(may({.only_nodes = {"n1", "n2"}}, "n1"));
  EXPECT_TRUE(may({.never_automatic = true, .run_on = "n2"}, "n2"));
  EXPECT_FALSE(may({.never_automatic = true, .run_on = "n2"}, "n3"));
}

TEST(AutomaticMoves, JobsOfANodeThatKeepsThemOnlyComeHome) {
  NodePolicy policy;
  policy.set_stay(true);
  EXPECT_FALSE(check_automatic_move({}, policy, "n2", "n1"));
  EXPECT_FALSE(check_automatic_move({.run_on = "n2"}, policy, "n2", "n1"));
  EXPECT_TRUE(check_automatic_move({}, policy, "home", "n1"));
}

}  // namespace
}  // namespace drover::node_policy_test
