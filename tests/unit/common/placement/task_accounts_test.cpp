#include "common/placement/task_accounts.h"

#include <gtest/gtest.h>

namespace drover::task_accounts_test {
namespace {

using Seconds = TaskAccounts::Seconds;
using End = TaskAccounts::End;

ProgramKey line(const std::string& command) {
  return ProgramKey::of(1000, "sh", "sh -c " + command);
}

ProgramKey recipe(const std::string& command) {
  ProgramKey key = line(command);
  key.exact = 0;
  return key;
}

class TaskAccountsTest : public testing::Test {
 protected:
  /// Says whether it was tried as a task.
  bool run(const ProgramKey& key, double seconds, End end = End::kCommitted, double bytes = 0) {
    const bool is_tried = accounts_.is_worth_trying(key);
    if (is_tried) accounts_.add_task(key, {end, Seconds(seconds), Seconds(seconds), 0, bytes});
    if (!is_tried || end != End::kCommitted) accounts_.add_ordinary_run(key, Seconds(seconds));
    return is_tried;
  }

  ProgramRecords records_;
  TaskAccounts accounts_{records_};
};

TEST_F(TaskAccountsTest, TinyCommandsStayWhileCompilesOfTheSameShellGo) {
  int tiny = 0;
  for (int i = 0; i < 500; ++i) {
    EXPECT_TRUE(run(recipe("gcc -c"), 0.3));
    tiny += run(recipe("mv f" + std::to_string(i)), 0.002) ? 1 : 0;
  }
  EXPECT_LT(tiny, 20);
}

TEST_F(TaskAccountsTest, ACommandIsBriefWhileAllThatHaveEndedWere) {
  run(recipe("cc -v"), 0.01, End::kUnfit);
  EXPECT_FALSE(accounts_.is_brief(recipe("cc -v")));
  run(recipe("cc -v"), 0.01, End::kFailed);
  EXPECT_TRUE(accounts_.is_brief(recipe("cc -v")));
  EXPECT_FALSE(accounts_.is_brief(recipe("cc -c")));
  for (const double seconds : {1.0, 0.01}) run(recipe("cc -v"), seconds);
  EXPECT_FALSE(accounts_.is_brief(recipe("cc -v")));
}

TEST_F(TaskAccountsTest, ACommandThatIsAlwaysDiscardedWastesLittleButIsTriedAgain) {
  int tried = 0;
  for (int i = 0; i < 1000; ++i) tried += run(recipe("curl -O"), 1, End::kUnfit) ? 1 : 0;
  EXPECT_NEAR(tried, 1000 * kRiskedShare, 3);
}

TEST_F(TaskAccountsTest, OnlyTheFirstOfLongRecipesWastesItsLimit) {
  const ProgramKey key = recipe("simulate 1");
  EXPECT_EQ(accounts_.cpu_limit(key), TaskAccounts::kLongest);
  EXPECT_TRUE(run(key, 600, End::kTooLong));
  EXPECT_FALSE(run(recipe("simulate 2"), 600));
  EXPECT_FALSE(run(key, 10));
  EXPECT_TRUE(accounts_.is_worth_trying(key));
}

TEST_F(TaskAccountsTest, APilotRunDoesNotLengthenTheLimitOfASweep) {
  for (int i = 0; i < 100; ++i) run(line("sim 1 > " + std::to_string(i)), 1.5);
  EXPECT_EQ(accounts_.cpu_limit(line("sim 9999 > 1")), TaskAccounts::kProbation);
  EXPECT_EQ(accounts_.cpu_limit(line("sim 1 > 1")), Seconds(5));
  for (int i = 0; i < 3; ++i) accounts_.add_task(line("sim 9999"), {End::kTooLong, Seconds(2)});
  EXPECT_FALSE(accounts_.is_worth_trying(line("sim 9999 > 7")));
  EXPECT_TRUE(accounts_.is_worth_trying(line("sim 1 > 7")));
  EXPECT_TRUE(accounts_.is_worth_trying(recipe("gcc -c")));
}

TEST_F(TaskAccountsTest, ACommandThatHasBecomeLongIsOnProbationAgain) {
  accounts_.add_ordinary_run(line("sim input"), Seconds(20));
  EXPECT_EQ(accounts_.cpu_limit(line("sim input")), Seconds(42));
  accounts_.add_task(line("sim input"), {End::kTooLong, Seconds(42)});
  EXPECT_EQ(accounts_.cpu_limit(line("sim input")), TaskAccounts::kProbation);
}

TEST_F(TaskAccountsTest, ProbationsOfLongLinesWasteOnlyTheRiskedShare) {
  double wasted = 0;
  for (int i = 0; i < 1000; ++i) {
    const ProgramKey key = line("sim " + std::to_string(i));
    if (accounts_.is_worth_trying(key)) {
      accounts_.add_task(key, {End::kTooLong, TaskAccounts::kProbation});
      wasted += TaskAccounts::kProbation.count();
    }
    accounts_.add_ordinary_run(key, Seconds(5));
  }
  EXPECT_LE(wasted, 5000 * kRiskedShare * 1.1);
}

TEST_F(TaskAccountsTest, RecipesThatRunMakeKeepNoOtherCommandOfTheShellAtHome) {
  for (const char* directory : {"a", "b", "c", "d", "e", "f"})
    accounts_.add_task(recipe(std::string("cd ") + directory), {End::kNested, Seconds(0.1)});
  EXPECT_FALSE(accounts_.is_worth_trying(recipe("cd a")));
  EXPECT_TRUE(accounts_.is_worth_trying(recipe("gcc -c")));
}

TEST_F(TaskAccountsTest, AFloodOfLossesIsRepaidInTenMinutes) {
  for (int i = 0; i < 300; ++i) accounts_.add_task(recipe("solve"), {End::kUnfit, Seconds(10)});
  for (int i = 0; i < 60; ++i) accounts_.add_ordinary_run(recipe("solve"), Seconds(10));
  EXPECT_TRUE(accounts_.is_worth_trying(recipe("solve")));
}

TEST_F(TaskAccountsTest, AWaitForTheLinkLeavesNoDebtButBytesThatFade) {
  const ProgramKey key = recipe("sha512sum");
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(run(key, 0.1, End::kLink, 6e6));
  EXPECT_NEAR(accounts_.demand(key).link_bytes, 55e6, 5e6);
  for (int i = 0; i < 100; ++i) accounts_.add_ordinary_run(key, Seconds(1));
  EXPECT_LT(accounts_.demand(key).link_bytes, 6e6);
}

TEST_F(TaskAccountsTest, WhatTaskdHandsInLeavesWhatLoaddKnowsAlone) {
  const ProgramKey key = recipe("simulate");
  ProgramRecords of_loadd;
  of_loadd.change(key.program).mutable_process()->set_seconds(7);
  run(key, 600, End::kTooLong);
  of_loadd.take_tasks(records_.take_changed());
  EXPECT_FALSE(records_.has_changed());
  EXPECT_FALSE(TaskAccounts(of_loadd).is_worth_trying(key));
  EXPECT_EQ(of_loadd.find(key.program)->process().seconds(), 7);
}

TEST_F(TaskAccountsTest, TheCommandsOfALargeBuildDisplaceNoProgram) {
  records_.change(0).mutable_process()->set_seconds(7);
  for (std::uint64_t key = 1; key <= 2 * ProgramRecords::kMostRecords; ++key) records_.change(key);
  EXPECT_LE(records_.all().size(), ProgramRecords::kMostRecords);
  EXPECT_NE(records_.find(0), nullptr);
  EXPECT_EQ(records_.find(1), nullptr);
}

}  // namespace
}  // namespace drover::task_accounts_test
