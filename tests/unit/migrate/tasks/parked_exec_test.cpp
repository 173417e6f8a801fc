#include "migrate/tasks/holder/parked_exec.h"

#include <gtest/gtest.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include <thread>

#include "migrate/tasks/holder/stand_in.h"

namespace drover::parked_exec_test {
namespace {

using namespace tasks;

/// A shell that exits with 7 if it has its arguments and its environment.
Result<ParkedExec> park_shell() {
  auto ends = LocalSocket::pair();
  const pid_t child = ::fork();
  if (child == 0) {
    const std::array<const char*, 2> environment{"FIRST=3", nullptr};
    if (ends->second.receive(kForever))
      ::execle("/bin/sh", "sh", "-c", "exit $((FIRST + $0))", "4", nullptr, environment.data());
    ::_exit(1);
  }
  DROVER_TRY(const TracedThread thread, TracedThread::seize(child, PTRACE_O_TRACEEXEC));
  DROVER_CHECK(ends->first.send(as_bytes("go")));
  DROVER_CHECK(thread.wait());
  return ParkedExec::park(thread, ::getpid());
}

int exit_status_of(pid_t child) {
  int status = 0;
  return ::waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

TEST(ParkedExec, IsFreshForAnotherThreadWheneverThatComes) {
  for (int round = 0; round < 50; ++round) {
    const auto parked = park_shell();
    ASSERT_TRUE(parked);
    std::thread([&] {
      std::this_thread::sleep_for(std::chrono::microseconds(round * round));
      auto process = StandIn::seize(*parked);
      ASSERT_TRUE(process);
      EXPECT_TRUE(process->is_fresh());
      EXPECT_TRUE(process->release());
    }).join();
    EXPECT_EQ(exit_status_of(parked->pid()), 7);
  }
}

TEST(ParkedExec, RunsItsProgramIfNobodyComes) {
  const auto parked = park_shell();
  ASSERT_TRUE(parked);
  EXPECT_EQ(exit_status_of(parked->pid()), 7);
}

}  // namespace
}  // namespace drover::parked_exec_test
