#include "migrate/tasks/holder/job_processes.h"

#include <gtest/gtest.h>

namespace drover::job_processes_test {
namespace {

using namespace tasks;

class JobProcessesTest : public testing::Test {
 protected:
  static constexpr pid_t kDriver = 10;

  JobProcessesTest() {
    control::AddJob job;
    job.set_mode(control::AUTO);
    processes_.add(std::make_shared<control::AddJob>(job), kDriver, "driver");
  }

  std::optional<Candidate> start(const std::string& command, pid_t parent = kDriver) {
    processes_.take({ProcessEvent::Kind::kFork, ++last_, parent, ++now_ns_});
    return processes_.take({ProcessEvent::Kind::kExec, last_, 0, now_ns_, command});
  }

  TaskKinds kinds_;
  JobProcesses processes_{kinds_, [](pid_t) { return std::string(); }};
  pid_t last_ = kDriver;
  std::int64_t now_ns_ = 0;
};

TEST_F(JobProcessesTest, TheChildOfTheFirstOfABurstTakesItsPlace) {
  EXPECT_FALSE(start("sh"));
  const pid_t first = last_;
  const auto second = start("sh");
  ASSERT_TRUE(second);
  processes_.note_start(*second);
  EXPECT_TRUE(start("gcc", first));
}

TEST_F(JobProcessesTest, AScriptThatStaysDoesNotCrowdItsOwnPrograms) {
  start("cat");
  const auto script = start("configure");
  processes_.note_ordinary(*script, TaskKind{}, /*is_nested=*/false);
  EXPECT_EQ(processes_.ordinary_beside(*start("other")), 2);
  Candidate compiler = *script;
  compiler.parent = script->pid;
  EXPECT_EQ(processes_.ordinary_beside(compiler), 0);
}

TEST_F(JobProcessesTest, BriefProgramsAreLeftAloneUntilOneLasts) {
  start("cat");
  int stopped = 0;
  for (int i = 0; i < 500; ++i) {
    stopped += start("sed") ? 1 : 0;
    processes_.take({ProcessEvent::Kind::kExit, last_, 0, now_ns_});
  }
  EXPECT_EQ(stopped, BriefPrograms::kScoreOfBrief);
  EXPECT_FALSE(start("sed"));
  now_ns_ += BriefPrograms::kBriefNs;
  EXPECT_TRUE(start("sed"));
}

}  // namespace
}  // namespace drover::job_processes_test
