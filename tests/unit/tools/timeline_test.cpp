#include "tools/timeline.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

namespace drover::timeline_test {
namespace {

class TimelineTest : public ::testing::Test {
 protected:
  TimelineTest() { job_.set_home("n1"); }

  void process(int pid, std::int64_t began_ms, std::int64_t ended_ms) {
    local::JobProcess& one = *job_.add_processes();
    one.set_pid(pid);
    one.set_began_us(began_ms * 1000);
    one.set_ended_us(ended_ms * 1000);
  }
  /// It has stood still for 10 ms.
  local::Move& move(int pid, std::int64_t when_ms, const char* from, const char* to) {
    local::Move& one = *moves_.emplace(moves_.begin());
    one.set_id(moves_.size());
    one.set_pid(pid);
    one.set_when_ms(when_ms);
    one.set_from(from);
    one.set_to(to);
    one.set_reason("asked");
    one.set_freeze_ns(10'000'000);
    return one;
  }
  /// The events of a phase at the time 9000 ms: name, start, and length or count.
  std::vector<std::string> events(const std::string& phase) const {
    const Json trace = timeline_of(job_, moves_, 9'000'000);
    std::vector<std::string> found;
    for (const Json& event : trace["traceEvents"])
      if (event["ph"] == phase)
        found.push_back(
            fmt::format("{} {} {}", event["name"].get<std::string>(), event["ts"].get<int>() / 1000,
                        event["args"].value("processes", event.value("dur", 0) / 1000)));
    return found;
  }

  local::ProcessList job_;
  std::vector<local::Move> moves_;
};

using Lines = std::vector<std::string>;

TEST_F(TimelineTest, WhatRunsIsDrawnUntilNowAndCountedWhereItIs) {
  process(7, 1000, 0);
  move(7, 1100, "n1", "n2");
  EXPECT_EQ(events("X"), (Lines{"n1 0 90", "to n2: asked 90 10", "n2 100 7900"}));
  EXPECT_EQ(events("C"), (Lines{"n1 0 1", "n1 90 0", "n2 100 1", "n2 8000 0"}));
}

TEST_F(TimelineTest, AMoveThatFailedEndsNoStay) {
  process(7, 1000, 2000);
  move(7, 2005, "n1", "n2").set_error("has ended");
  EXPECT_EQ(events("X"), Lines{"n1 0 1000"});
  EXPECT_EQ(events("I"), Lines{"move to n2 failed: has ended 1000 0"});
}

TEST_F(TimelineTest, MovesOfOthersWithTheSamePidAreNotItsOwn) {
  process(7, 1000, 2000);
  process(7, 2100, 3000);
  move(7, 500, "n1", "n4");
  move(8, 1500, "n1", "n4");
  move(7, 2200, "n1", "n2");
  move(7, 8000, "n1", "n4");
  EXPECT_EQ(events("X"), (Lines{"n1 0 1000", "n1 1100 90", "to n2: asked 1190 10", "n2 1200 800"}));
}

}  // namespace
}  // namespace drover::timeline_test
