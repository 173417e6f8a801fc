#include "migrate/tasks/holder/job_processes.h"

#include <gtest/gtest.h>

namespace drover::job_processes_test {
namespace {

using namespace tasks;

class JobProcessesTest : public testing::Test {
 protected:
  static constexpr pid_t kDriver = 10;

  JobProcessesTest() { begin("xargs"); }

  void begin(const std::string& command, control::Mode mode = control::AUTO) {
    control::AddJob job;
    job.set_mode(mode);
    for (const char* parent : {"make", "xargs", "parallel"}) job.add_parents(parent);
    processes_.add(std::make_shared<control::AddJob>(job), kDriver, "mosrun");
    execute(kDriver, command);
  }
  std::optional<Candidate> execute(pid_t pid, const std::string& command) {
    return processes_.take({ProcessEvent::Kind::kExec, pid, 0, now_ns_, command});
  }
  std::optional<Candidate> start(const std::string& command, pid_t parent = kDriver) {
    processes_.take({ProcessEvent::Kind::kFork, ++last_, parent, ++now_ns_});
    return execute(last_, command);
  }

  ProgramRecords records_;
  TaskAccounts kinds_{records_};
  std::string arguments_;
  JobProcesses processes_{kinds_, [this](pid_t) { return arguments_; }};
  pid_t last_ = kDriver;
  std::int64_t now_ns_ = 0;
};

TEST_F(JobProcessesTest, OnlyChildrenOfListedProgramsAreCandidatesAndSoIsTheFirst) {
  EXPECT_TRUE(start("sh"));
  const pid_t script = last_;
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(start("gcc", script));
  EXPECT_FALSE(execute(script, "gcc")) << "it has run already";
}

TEST_F(JobProcessesTest, AListedProgramStaysAsAParentOfTasks) {
  EXPECT_FALSE(start("make"));
  EXPECT_EQ(start("gcc", last_)->parent_command, "make");
}

TEST_F(JobProcessesTest, ADriverOfTheUsersOwnNeedsAll) {
  begin("python3");
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(start("solver"));
  begin("python3", control::ALL);
  EXPECT_TRUE(start("solver"));
}

TEST_F(JobProcessesTest, AScriptKeepsItsNameThroughEnvButAWrapperDoesNot) {
  using namespace std::string_literals;
  begin("parallel");
  arguments_ = "perl\0/usr/bin/parallel\0-j8\0"s;
  execute(kDriver, "perl");
  EXPECT_TRUE(start("bash"));
  begin("make");
  arguments_ = "python3\0build.py\0"s;
  execute(kDriver, "python3");
  EXPECT_FALSE(start("bash"));
}

TEST_F(JobProcessesTest, AScriptThatStaysDoesNotCrowdItsOwnPrograms) {
  const auto script = start("configure");
  processes_.note_ordinary(script->pid, ProgramKey{});
  EXPECT_EQ(processes_.ordinary_beside(*start("other")), 1);
  start("make", script->pid);
  EXPECT_EQ(processes_.ordinary_beside(*start("gcc", last_)), 0);
}

TEST_F(JobProcessesTest, BriefProgramsAreLeftAloneUntilOneLasts) {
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
