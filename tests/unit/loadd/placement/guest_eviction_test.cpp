#include "loadd/placement/guest_eviction.h"

#include <gtest/gtest.h>

namespace drover::guest_eviction_test {
namespace {

/// A node of two CPUs with a guest, and nothing to complain of.
NodeVector calm() {
  NodeVector own;
  own.load.cpus = 2;
  own.load.runnable = own.load.guests = 1;
  own.load.total_bytes = 1000;
  own.load.free_bytes = 900;
  own.guests = 1;
  return own;
}

NodeVector short_of_memory() {
  NodeVector own = calm();
  own.load.free_bytes = 20;
  return own;
}

/// How often a guest was to leave in so many beats.
int times(GuestEviction& eviction, const NodeVector& own, int beats) {
  int needed = 0;
  while (beats-- > 0) needed += eviction.needed(own, {}) ? 1 : 0;
  return needed;
}

TEST(GuestEviction, HomesHaveTheFirstWordThenOneGuestAfterTheOtherLeaves) {
  GuestEviction eviction;
  EXPECT_EQ(times(eviction, short_of_memory(), 5), 0);
  EXPECT_EQ(eviction.needed(short_of_memory(), {}), "this node is short of memory");
  EXPECT_EQ(times(eviction, short_of_memory(), 10), 5);
}

TEST(GuestEviction, TroubleThatPassesIsForgotten) {
  GuestEviction eviction;
  EXPECT_EQ(times(eviction, short_of_memory(), 5), 0);
  EXPECT_EQ(times(eviction, calm(), 1), 0);
  EXPECT_EQ(times(eviction, short_of_memory(), 5), 0);
}

TEST(GuestEviction, TheOwnersWorkSendsGuestsAwayAndOtherGuestsDoNot) {
  GuestEviction eviction;
  NodeVector own = calm();
  own.load.runnable = own.load.guests = 8;
  EXPECT_EQ(times(eviction, own, 20), 0);
  own.load.guests = 6;
  EXPECT_GT(times(eviction, own, 20), 0);
}

TEST(GuestEviction, GuestsThatSleepStayOnABusyNode) {
  GuestEviction eviction;
  NodeVector own = calm();
  own.load.runnable = 8;
  own.load.guests = 0.01;
  EXPECT_EQ(times(eviction, own, 20), 0);
}

TEST(GuestEviction, ANodeWithoutGuestsHasNobodyToSend) {
  GuestEviction eviction;
  NodeVector own = short_of_memory();
  own.guests = 0;
  EXPECT_EQ(times(eviction, own, 20), 0);
}

}  // namespace
}  // namespace drover::guest_eviction_test
