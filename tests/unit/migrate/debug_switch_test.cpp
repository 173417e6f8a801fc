#include "migrate/debug_switch.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <string>

#include "common/log_level.h"

namespace drover::debug_switch_test {
namespace {

class DebugSwitchTest : public ::testing::Test {
 protected:
  void TearDown() override { ::unlink(path_.c_str()); }

  DebugFollower follower() const {
    return DebugFollower(OwnedFd(::open(path_.c_str(), O_RDONLY | O_CLOEXEC)));
  }
  static LogLevel level_of(const DebugFollower& follower) {
    log_set_level(LogLevel::kInfo);
    follower.refresh();
    return log_level();
  }

  std::string path_ = ::testing::TempDir() + "debug-switch-" + std::to_string(::getpid());
};

TEST_F(DebugSwitchTest, OffIsTheConfiguredLevel) {
  log_set_level(LogLevel::kWarn);
  DebugSwitch debug(path_);
  ASSERT_TRUE(debug.set(true));
  EXPECT_EQ(log_level(), LogLevel::kDebug);
  ASSERT_TRUE(debug.set(false));
  EXPECT_EQ(log_level(), LogLevel::kWarn);
  EXPECT_EQ(level_of(follower()), LogLevel::kInfo);
}

TEST_F(DebugSwitchTest, AConfiguredLevelOfDebugReachesFollowers) {
  log_set_level(LogLevel::kDebug);
  const DebugSwitch debug(path_);
  EXPECT_FALSE(debug.is_on());
  EXPECT_EQ(level_of(follower()), LogLevel::kDebug);
}

TEST_F(DebugSwitchTest, AFollowerThatOutlivesItsDaemonFollowsTheNext) {
  log_set_level(LogLevel::kInfo);
  ASSERT_TRUE(DebugSwitch(path_).set(true));
  const DebugFollower old = follower();
  EXPECT_EQ(level_of(old), LogLevel::kDebug);
  log_set_level(LogLevel::kInfo);
  DebugSwitch next(path_);
  EXPECT_EQ(level_of(old), LogLevel::kInfo);
  ASSERT_TRUE(next.set(true));
  EXPECT_EQ(level_of(old), LogLevel::kDebug);
}

TEST_F(DebugSwitchTest, WithoutItsFileNothingChanges) {
  log_set_level(LogLevel::kInfo);
  DebugSwitch debug(path_ + "/no/such/file");
  EXPECT_FALSE(debug.set(true));
  EXPECT_FALSE(debug.is_on());
  EXPECT_EQ(log_level(), LogLevel::kInfo);
  EXPECT_EQ(level_of(follower()), LogLevel::kInfo);
}

}  // namespace
}  // namespace drover::debug_switch_test
