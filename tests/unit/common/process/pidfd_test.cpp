#include "common/process/pidfd.h"

#include <gtest/gtest.h>
#include <sys/prctl.h>
#include <sys/wait.h>

namespace drover::pidfd_test {
namespace {

TEST(PidfdTest, MeansAZombieOfAnyNameUntilItIsReaped) {
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_NAME, ") R 1\n(");
    ::_exit(7);
  }
  const auto process = Pidfd::open(child);
  ASSERT_TRUE(process && process->has_ended(std::chrono::minutes(1)));
  const auto stat = ProcStat::read(child);
  ASSERT_TRUE(stat);
  EXPECT_EQ(stat->command(), ") R 1\n(");
  EXPECT_EQ(stat->state(), 'Z');
  EXPECT_EQ((*stat)[ProcStat::kExitCode], 7U << 8);
  const std::uint64_t began = (*stat)[ProcStat::kStartTicks];
  EXPECT_TRUE(Pidfd::open(child, began));
  EXPECT_EQ(Pidfd::open(child, began + 1).error().code, ESRCH);
  EXPECT_TRUE(process->signal(0));
  ::waitpid(child, nullptr, 0);
  EXPECT_FALSE(process->signal(0));
}

}  // namespace
}  // namespace drover::pidfd_test
