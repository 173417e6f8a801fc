#include "loadd/sensors/speed.h"

#include <gtest/gtest.h>

#include "common/durable_file.h"
#include "tests/unit/kernel_tree.h"

namespace drover::speed_test {
namespace {

class SpeedTest : public ::testing::Test {
 protected:
  SpeedTest() : files_(tree_.root()), cache_(tree_.root() + "/speed") {
    boot("5f0c");
    tree_.write("proc/cpuinfo", "vendor_id\t: X\nmodel name\t: Some CPU @ 3 GHz\nflags\t: fpu\n");
  }
  void boot(const std::string& id) const {
    tree_.write("proc/sys/kernel/random/boot_id", id + "\n");
  }
  /// Writes down another speed than any that is measured.
  void change_kept() const {
    const auto text = read_small_file(cache_, 4096);
    ASSERT_TRUE(text);
    tree_.write("speed", text->substr(0, text->find('\n')) + "\n1234.5\n");
  }

  KernelTree tree_;
  KernelFiles files_;
  std::string cache_;
};

TEST_F(SpeedTest, IsKeptForTheNextStartInTheSameBoot) {
  const double speed = kept_speed(files_, cache_, 0);
  EXPECT_GT(speed, 0.01);
  EXPECT_LT(speed, 100);
  change_kept();
  EXPECT_DOUBLE_EQ(kept_speed(files_, cache_, 0), 1234.5);
  boot("77aa");
  EXPECT_LT(kept_speed(files_, cache_, 0), 100);
}

TEST_F(SpeedTest, IsMeasuredAnewOnAnotherCpu) {
  kept_speed(files_, cache_, 0);
  change_kept();
  tree_.write("proc/cpuinfo", "vendor_id\t: X\nmodel name\t: Another CPU\n");
  EXPECT_LT(kept_speed(files_, cache_, 0), 100);
}

TEST_F(SpeedTest, WhatIsKeptMayBeDamaged) {
  kept_speed(files_, cache_, 0);
  for (const char* text :
       {"", "\n", "5f0c: Some CPU @ 3 GHz\nnan\n", "5f0c: Some CPU @ 3 GHz\n-3\n"}) {
    tree_.write("speed", text);
    const double speed = kept_speed(files_, cache_, 0);
    EXPECT_GT(speed, 0.01) << text;
    EXPECT_LT(speed, 100) << text;
  }
}

TEST(RecentSpeed, IsTheBestOfTheLastThreeThatWereTakenAtLeisure) {
  RecentSpeed speed(0.6);
  std::chrono::minutes now{0};
  const auto later = [&](bool is_idle, double measured) {
    speed.refresh(now += std::chrono::minutes(10), is_idle, [=] { return measured; });
    return speed.value();
  };
  EXPECT_EQ(later(true, 9), 0.6) << "it has only just been measured";
  EXPECT_EQ(later(false, 9), 0.6);
  EXPECT_EQ(later(true, 1), 1);
  EXPECT_EQ(later(true, 0.5), 1);
  EXPECT_EQ(later(true, 0.5), 1);
  EXPECT_EQ(later(true, 0.5), 0.5) << "as on a slower host";
}

}  // namespace
}  // namespace drover::speed_test
