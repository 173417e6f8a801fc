#include "migrate/migrated/node/adopt_rule.h"

#include <gtest/gtest.h>

namespace drover::adopt_rule_test {
namespace {

using std::chrono::nanoseconds;
using std::chrono::seconds;

constexpr char kGroups[] = "4:cpu,cpuacct:/user.slice/user-1000.slice\n0::/user.slice/a.scope\n";

ProcessStatus process(uid_t uid, const char* command = "blender", seconds cpu = seconds(60)) {
  ProcessStatus p;
  p.pid = 42;
  p.uids = {uid, uid, uid, uid};
  p.command = command;
  p.cpu_ns = static_cast<std::uint64_t>(nanoseconds(cpu).count());
  return p;
}

bool adopted(const char* rules, const ProcessStatus& one, const char* groups = kGroups) {
  const auto parsed = parse_adopt_rules(rules);
  EXPECT_TRUE(parsed) << parsed.error().message();
  return parsed && adopts(*parsed, one, groups);
}

TEST(AdoptRule, WhatCannotBeMeantIsTakenButNamed) {
  for (const char* rules :
       {"command=/usr/bin/blender", "command=sixteen-letters!", "cgroup=user.slice/*",
        "user=1000 user=1001", "cpu=5; command=a command=b"}) {
    EXPECT_TRUE(parse_adopt_rules(rules)) << rules;
    EXPECT_EQ(adopt_rule_mistakes(rules).size(), 1U) << rules;
  }
  for (const char* rules : {"", "command=*fifteen-letters*", "command=[abcdefghijklmnop]x",
                            "cgroup=*.scope", "user=1000; user=1001 cgroup=/user.slice/*"})
    EXPECT_TRUE(adopt_rule_mistakes(rules).empty()) << rules;
}

TEST(AdoptRule, AllConditionsOfOneRuleMustBeMet) {
  EXPECT_FALSE(adopted("", process(1000)));
  EXPECT_TRUE(adopted("command=blender*", process(1000)));
  EXPECT_FALSE(adopted("command=blend", process(1000)));
  EXPECT_FALSE(adopted("command=blender* cpu=61", process(1000)));
  EXPECT_TRUE(adopted("command=x; command=b* cpu=60", process(1000)));
  EXPECT_TRUE(adopted("cgroup=/user.slice/*.scope", process(1000)));
  EXPECT_FALSE(adopted("cgroup=/system.slice/*", process(1000)));
  EXPECT_TRUE(adopted("user=1000", process(1000)));
  EXPECT_FALSE(adopted("user=1000", process(1001)));
}

TEST(AdoptRule, AProcessHasToHaveUsedSomeCpuTimeEvenIfNoRuleSaysSo) {
  EXPECT_FALSE(adopted("command=*", process(1000, "cc1", seconds(9))));
  EXPECT_TRUE(adopted("command=* cpu=0", process(1000, "cc1", seconds(0))));
}

TEST(AdoptRule, SystemUsersAreToBeNamedAndRootCannotBe) {
  for (const uid_t uid : {0, 33, 999, 61184, 65534}) {
    EXPECT_FALSE(adopted("command=*", process(uid))) << uid;
  }
  EXPECT_TRUE(adopted("command=*", process(1'234'567)));
  EXPECT_TRUE(adopted("user=33", process(33)));
  EXPECT_FALSE(parse_adopt_rules("user=0"));
  EXPECT_FALSE(parse_adopt_rules("user=root"));
}

TEST(AdoptRule, AMisspeltRuleIsRefused) {
  for (const char* rules : {"blender", "comand=x", "command=", "cpu=soon", "cpu=-1",
                            "user=nobody-has-this-name", "command=x; y"})
    EXPECT_FALSE(parse_adopt_rules(rules)) << rules;
}

}  // namespace
}  // namespace drover::adopt_rule_test
