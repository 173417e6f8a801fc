#include "migrate/migrated/node/guest_hours.h"

#include <gtest/gtest.h>

namespace drover::guest_hours_test {
namespace {

enum Day : std::uint8_t { kSun, kMon, kTue, kWed, kThu, kFri, kSat };

bool is_open(const char* text, Day day, int hour, int minute = 0) {
  std::tm time{};
  time.tm_wday = day;
  time.tm_hour = hour;
  time.tm_min = minute;
  return GuestHours::parse(text)->includes(time);
}

TEST(GuestHours, HoursThatPassMidnightBeginOnTheNamedDays) {
  const char* const nights = "mon-Friday 18:30-8";
  EXPECT_FALSE(is_open(nights, kMon, 7));
  EXPECT_FALSE(is_open(nights, kMon, 18, 29));
  EXPECT_TRUE(is_open(nights, kMon, 18, 30));
  EXPECT_TRUE(is_open(nights, kSat, 7, 59));
  EXPECT_FALSE(is_open(nights, kSat, 8));
}

TEST(GuestHours, EntriesAddUpAndNoneMeansAlways) {
  const char* const both = "18:00-08:00, Sat-Sun; Wed 12-13";
  EXPECT_TRUE(is_open(both, kSun, 0));
  EXPECT_TRUE(is_open(both, kSun, 12));
  EXPECT_TRUE(is_open(both, kWed, 12));
  EXPECT_FALSE(is_open(both, kThu, 12));
  EXPECT_TRUE(is_open("", kTue, 12));
}

TEST(GuestHours, WhatIsNoTimeIsRefused) {
  for (const char* text : {"nights", "18", "8-8", "8-25", "8:60-9", "8-9 Mon", "Mo", "1-2-3", "-"})
    EXPECT_FALSE(GuestHours::parse(text)) << text;
}

}  // namespace
}  // namespace drover::guest_hours_test
