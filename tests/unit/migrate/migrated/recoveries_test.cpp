#include "migrate/migrated/moves/recoveries.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "migrate/migrated/jobs/job_record.h"
#include "migrate/migrated/moves/move_rules.h"

namespace drover::recoveries_test {

using std::chrono::seconds;
using testing::ElementsAre;
using testing::HasSubstr;

TEST(RecoveryNodes, HomeIsFirstOnlyForAShortReplay) {
  const Eviction::Candidates others = {{"n2", 3}, {"n3", 1}};
  EXPECT_THAT(nodes_for_recovery(others, "n1", seconds(9), {}), ElementsAre("n1", "n3", "n2"));
  EXPECT_THAT(nodes_for_recovery(others, "n1", seconds(10), {}), ElementsAre("n3", "n2", "n1"));
}

TEST(RecoveryNodes, OneThatHasFailedIsAskedLast) {
  EXPECT_THAT(nodes_for_recovery({{"n2", 0}}, "n1", seconds(1), {{"n1", 1}}),
              ElementsAre("n2", "n1"));
}

TEST(RecoveryNodes, HomeIsAskedHoweverLargeTheCluster) {
  Eviction::Candidates others;
  for (int i = 2; i < 100; ++i) others["n" + std::to_string(i)] = 0;
  const auto nodes = nodes_for_recovery(others, "n1", seconds(60), {});
  EXPECT_EQ(nodes.size(), Eviction::kNodesInRound + 1);
  EXPECT_EQ(nodes.back(), "n1");
}

TEST(RequiredProtection, KeepsAProcessAtHomeAcrossARestart) {
  Job job;
  job.id = std::string(32, 'a');
  job.pid = 2;
  job.where = "n1";
  job.options.protect = ProtectMode::kRequire;
  job.home_for_protection = "the spool is full";
  const auto again = decode_job(encode_job(job));
  ASSERT_TRUE(again);
  EXPECT_THAT(reasons_to_stay(*again, {}),
              ElementsAre(testing::Field(&Why::words, HasSubstr("the spool is full"))));
}

}  // namespace drover::recoveries_test
