#include "loadd/node_objections.h"

#include <gtest/gtest.h>

namespace drover::node_objections_test {
namespace {

class NodeObjectionsTest : public testing::Test {
 protected:
  NodeObjectionsTest() { node_.vector.node = "n2"; }

  /// So many vectors come, one a second, that have been on their way for `delay_ms`.
  std::string after(int vectors, std::int64_t ahead_ms, std::int64_t delay_ms = 0) {
    for (; vectors > 0; --vectors) {
      now_ms_ += 1000;
      ++node_.vector.sequence;
      node_.age = std::chrono::milliseconds(700);
      node_.vector.clock_ms = now_ms_ - node_.age.count() - delay_ms + ahead_ms;
      objections_.take_clocks({node_}, now_ms_);
    }
    return objections_.of(node_, "lab", 0.08);
  }

  KnownNode node_;
  NodeObjections objections_;
  std::int64_t now_ms_ = 1'800'000'000'000;
};

TEST_F(NodeObjectionsTest, AClockThatIsAheadShowsInAFewVectors) {
  EXPECT_EQ(after(5, 400), "");
  EXPECT_EQ(after(2, 2000), "");
  EXPECT_EQ(after(1, 2000), "its clock is 2.0 s ahead of this node's");
  EXPECT_EQ(after(1, 0), "");
}

TEST_F(NodeObjectionsTest, LateVectorsAreNotTakenForAClockThatIsBehind) {
  EXPECT_EQ(after(2, 0, 3000), "");
  EXPECT_EQ(after(1, 0), "");
  EXPECT_EQ(after(20, 0, 900), "");
  EXPECT_EQ(after(1, 0), "");
  EXPECT_EQ(after(35, -2000), "its clock is 2.0 s behind this node's");
  EXPECT_EQ(after(1, 0), "");
  EXPECT_EQ(after(3, -3'600'000), "its clock is 3600.0 s behind this node's");
}

TEST_F(NodeObjectionsTest, ZonesGuestsAndMemoryAreReasons) {
  node_.vector.guest_zones = zone_bits("cloud") | zone_bits("office");
  EXPECT_EQ(after(1, 0), "does not accept guests from zone lab (guest-zones)");
  node_.vector.guest_zones |= zone_bits("lab");
  node_.vector.guests = 7;
  node_.vector.is_full = true;
  EXPECT_EQ(after(1, 0), "already has 7 guests (max-guests)");
  node_.vector.is_full = false;
  node_.vector.load.total_bytes = 1'000'000'000;
  node_.vector.load.free_bytes = 50'000'000;
  EXPECT_EQ(after(1, 0), "has too little memory: 50 MB free");
}

}  // namespace
}  // namespace drover::node_objections_test
