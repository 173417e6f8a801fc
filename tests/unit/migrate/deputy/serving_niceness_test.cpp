#include "migrate/deputy/serving/serving_niceness.h"

#include <gtest/gtest.h>
#include <sys/resource.h>
#include <unistd.h>

#include <thread>

namespace drover::serving_niceness_test {

TEST(ServingNiceness, ABusyDeputyHasNoPrecedence) {
  EXPECT_EQ(ServingNiceness::due(0, 0.1), -20);
  EXPECT_EQ(ServingNiceness::due(19, 0.1), -1);
  EXPECT_EQ(ServingNiceness::due(0, 0.5), 0);
  EXPECT_EQ(ServingNiceness::due(19, 0.5), 19);
}

TEST(ServingNiceness, FollowsAJobThatIsReniced) {
  if (geteuid() != 0) GTEST_SKIP() << "only root may become less nice";
  std::thread([] {
    ASSERT_EQ(setpriority(PRIO_PROCESS, 0, 19), 0);
    ServingNiceness().follow(gettid());
    EXPECT_EQ(getpriority(PRIO_PROCESS, 0), -1);
  }).join();
}

}  // namespace drover::serving_niceness_test
