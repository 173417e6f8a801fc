#include "remote-syscall/guest/ahead/home_clock.h"

#include <gtest/gtest.h>

namespace drover::home_clock_test {
namespace {

using std::chrono::milliseconds;

/// Home's clock is 5 s ahead of ours.
milliseconds earliest(HomeClock& clock, int asked_ms, int taken_ms, int answered_ms) {
  const auto at = [](int ms) { return HomeClock::Clock::time_point(milliseconds(ms)); };
  const auto time = clock.earliest((taken_ms + 5000LL) * 1'000'000, at(asked_ms), at(answered_ms));
  return std::chrono::floor<milliseconds>(time.time_since_epoch());
}

TEST(HomeClock, ARequestThatHasWaitedIsDatedByAQuickerOne) {
  HomeClock clock;
  EXPECT_EQ(earliest(clock, 0, 1, 2), milliseconds(0));
  EXPECT_EQ(earliest(clock, 100, 190, 191), milliseconds(188));
}

TEST(HomeClock, WhatIsKnownFadesAsClocksMayDrift) {
  HomeClock clock;
  earliest(clock, 0, 1, 2);
  EXPECT_EQ(earliest(clock, 100'000, 100'090, 100'091), milliseconds(100'000));
}

TEST(HomeClock, NothingIsFromTheFutureAfterASuspend) {
  HomeClock clock;
  earliest(clock, 0, 1, 2);
  EXPECT_EQ(earliest(clock, 100, 60'000, 102), milliseconds(100));
}

}  // namespace
}  // namespace drover::home_clock_test
