#include "loadd/simulation/gossip_simulation.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace drover::gossip_simulation_test {
namespace {

TEST(GossipSimulationTest, TheSameSeedGivesTheSameRun) {
  SimulationSettings settings;
  settings.nodes = 40;
  settings.seconds = 30;
  settings.loss = 0.05;
  const auto first = simulate_gossip(settings);
  ASSERT_TRUE(first);
  EXPECT_EQ(*first, *simulate_gossip(settings));
  settings.seed = 2;
  EXPECT_NE(*first, *simulate_gossip(settings));
}

TEST(GossipSimulationTest, DeathsAreNoticedInTimeAndPausesAreNone) {
  SimulationSettings settings;
  settings.nodes = 200;
  settings.seconds = 70;
  settings.loss = 0.01;
  settings.deaths = 4;
  settings.pauses = 0.1;
  const auto result = simulate_gossip(settings);
  ASSERT_TRUE(result);
  const auto& noticed = result->at("deaths_noticed_by_all_seconds");
  ASSERT_EQ(noticed.size(), 4U);
  for (const auto& seconds : noticed) {
    ASSERT_TRUE(seconds.is_number());
    EXPECT_LE(seconds.get<double>(), 15);
  }
  EXPECT_EQ(result->at("wrongly_thought_dead"), 0);
}

TEST(GossipSimulationTest, NewsIsAsOldAsExpectedAndTrafficDoesNotGrow) {
  SimulationSettings settings;
  settings.seconds = 60;
  double bytes[2] = {};
  for (const bool large : {false, true}) {
    settings.nodes = large ? 300 : 100;
    const auto result = simulate_gossip(settings);
    ASSERT_TRUE(result);
    EXPECT_NEAR(result->at("age").at("ratio").get<double>(), 1, 0.2);
    bytes[large] = result->at("traffic").at("bytes_per_node_second").get<double>();
  }
  EXPECT_NEAR(bytes[1] / bytes[0], 1, 0.02);
}

TEST(GossipSimulationTest, AClusterThatWasCutInTwoIsOneAgain) {
  SimulationSettings settings;
  settings.nodes = 60;
  settings.seconds = 120;
  settings.partition = 30;
  const auto result = simulate_gossip(settings);
  ASSERT_TRUE(result);
  EXPECT_EQ(result->at("age").at("alive_share"), 1.0);
}

TEST(GossipSimulationTest, SettingsAreNamesWithNumbers) {
  SimulationSettings settings;
  EXPECT_TRUE(change_setting(settings, "loss=0.25"));
  EXPECT_EQ(settings.loss, 0.25);
  EXPECT_TRUE(change_setting(settings, "window=8"));
  EXPECT_EQ(settings.gossip.window, 8U);
  for (const char* bad : {"loss", "loss=", "loss=x", "loss=-1", "loss=nan", "loss=1x", "weather=1"})
    EXPECT_FALSE(change_setting(settings, bad)) << bad;
  settings.nodes = 1;
  EXPECT_FALSE(simulate_gossip(settings));
}

}  // namespace
}  // namespace drover::gossip_simulation_test
