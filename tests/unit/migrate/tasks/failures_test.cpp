#include "migrate/tasks/kinds/failures.h"

#include <gtest/gtest.h>
#include <sys/wait.h>

namespace drover::failures_test {
namespace {

using namespace tasks;
using enum Failures::Verdict;

constexpr int kSatisfiable = W_EXITCODE(10, 0), kUnsatisfiable = W_EXITCODE(20, 0);

ProgramKey solver(const std::string& file) {
  return ProgramKey::of(1000, "solve", "solve " + file);
}

class FailuresTest : public testing::Test {
 protected:
  /// Gives the process, which is a zombie.
  pid_t begin(const ProgramKey& kind, std::optional<int> as_task, int exit_status) {
    const pid_t pid = ::fork();
    if (pid == 0) ::_exit(exit_status);
    siginfo_t info{};
    ::waitid(P_PID, pid, &info, WEXITED | WNOWAIT);
    failures_.begin(pid, {"job", kind, as_task, "it has failed", now_ + std::chrono::seconds(5)});
    return pid;
  }
  std::string end(pid_t pid) {
    const auto ended = failures_.end(pid);
    ::waitpid(pid, nullptr, 0);
    return ended.value().difference();
  }

  Failures failures_;
  Failures::Clock::time_point now_;
  const ProgramKey kind_ = solver("a");
};

TEST_F(FailuresTest, AStatusThatTheSecondRunRepeatsIsOrdinaryInThatJob) {
  EXPECT_EQ(failures_.judge("job", kind_, kSatisfiable, now_), kRunAgain);
  const pid_t pid = begin(kind_, kSatisfiable, 10);
  EXPECT_EQ(failures_.judge("job", kind_, kSatisfiable, now_), kWait);
  EXPECT_EQ(end(pid), "");
  EXPECT_EQ(failures_.judge("job", kind_, kSatisfiable, now_), kCommit);
  EXPECT_EQ(failures_.judge("job", kind_, kUnsatisfiable, now_), kRunAgain);
  EXPECT_EQ(failures_.judge("other", kind_, kSatisfiable, now_), kRunAgain);
  EXPECT_TRUE(failures_.allows("job", kind_, now_));
}

TEST_F(FailuresTest, ASecondRunThatDiffersEndsTheTasksOfItsKindAndIsTold) {
  EXPECT_EQ(end(begin(kind_, kSatisfiable, 0)),
            "it has failed, but its second run has exited with 0");
  EXPECT_FALSE(failures_.allows("job", kind_, now_));
  EXPECT_TRUE(failures_.allows("job", solver("b"), now_));
  EXPECT_TRUE(failures_.allows("other", kind_, now_));
}

TEST_F(FailuresTest, WhatTwoCommandsShowHoldsForTheirProgram) {
  const pid_t first = begin(solver("a"), kSatisfiable, 10),
              second = begin(solver("b"), kSatisfiable, 10);
  EXPECT_EQ(failures_.judge("job", solver("c"), kSatisfiable, now_), kWait);
  end(first);
  end(second);
  EXPECT_EQ(failures_.judge("job", solver("c"), kSatisfiable, now_), kCommit);
  for (const char* file : {"a", "b"}) end(begin(solver(file), kUnsatisfiable, 0));
  EXPECT_FALSE(failures_.allows("job", solver("c"), now_));
}

TEST_F(FailuresTest, NobodyWaitsForGoodAndNoTaskStartsMeanwhile) {
  const pid_t pid = begin(kind_, kSatisfiable, 10);
  now_ += std::chrono::seconds(6);
  EXPECT_EQ(failures_.judge("job", kind_, kSatisfiable, now_), kRunAgain);
  EXPECT_FALSE(failures_.allows("job", kind_, now_));
  end(pid);
  EXPECT_TRUE(failures_.allows("job", kind_, now_));
}

TEST_F(FailuresTest, ACrashEndsTheTasksOfItsKindAtOnceAndIsToldIfItIsHidden) {
  const pid_t pid = begin(kind_, std::nullopt, 139);
  EXPECT_FALSE(failures_.allows("job", kind_, now_));
  EXPECT_EQ(end(pid), "");
  EXPECT_NE(end(begin(kind_, std::nullopt, 0)), "");
}

}  // namespace
}  // namespace drover::failures_test
