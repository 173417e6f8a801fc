#include "loadd/sensors/taskstats_times.h"

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <ctime>
#include <thread>

#include "loadd/sensors/process_demand.h"
#include "loadd/sensors/sensors.h"

namespace drover::taskstats_times_test {
namespace {

void compute_ms(long ms) {
  timespec used{};
  const auto clock = [&] {
    ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return used.tv_sec * 1000 + used.tv_nsec / 1'000'000;
  };
  for (const long end = clock() + ms; clock() < end;) {
  }
}

/// A process that has computed for a while, one part of it in a thread that has ended, and stands
/// still.
class StoppedProcess {
 public:
  StoppedProcess() : pid_(::fork()) {
    if (pid_ == 0) {
      std::thread(compute_ms, 30).join();
      compute_ms(20);
      ::raise(SIGSTOP);
      ::_exit(0);
    }
    int status = 0;
    ::waitpid(pid_, &status, WUNTRACED);
  }
  StoppedProcess(const StoppedProcess&) = delete;
  StoppedProcess& operator=(const StoppedProcess&) = delete;
  ~StoppedProcess() {
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
  }
  pid_t pid() const { return pid_; }

 private:
  pid_t pid_;
};

TEST(TaskstatsTimes, CountWhatProcSaysAndThreadsThatHaveEnded) {
  const auto taskstats = taskstats_times();
  if (!taskstats) GTEST_SKIP() << taskstats.error().message();
  const KernelFiles files("/");
  const StoppedProcess process;
  SeenProcess by_taskstats;
  SeenProcess by_proc;
  ASSERT_TRUE((*taskstats)->look(process.pid(), by_taskstats));
  ASSERT_TRUE(proc_times(files)->look(process.pid(), by_proc));
  constexpr std::uint64_t kMillisecond = 1'000'000;
  EXPECT_GE(by_proc.last.ran, 19 * kMillisecond);
  EXPECT_GE(by_taskstats.last.ran, by_proc.last.ran + 29 * kMillisecond);
  EXPECT_GE(by_taskstats.last.waited, by_proc.last.waited);

  by_taskstats.last = {};
  ASSERT_TRUE((*taskstats)->look(process.pid(), by_taskstats));
  EXPECT_EQ(by_taskstats.last.ran, 0u) << "it stands still";
}

TEST(TaskstatsTimes, OfAProcessThatHasEndedThereIsNothing) {
  const auto taskstats = taskstats_times();
  if (!taskstats) GTEST_SKIP() << taskstats.error().message();
  const pid_t pid = ::fork();
  if (pid == 0) ::_exit(0);
  ::waitpid(pid, nullptr, 0);
  SeenProcess seen;
  EXPECT_TRUE((*taskstats)->look(pid, seen)) << "which is no reason to ask no more";
  EXPECT_EQ(seen.last.ran, 0u);
}

TEST(TaskstatsTimes, AreGivenUpForProcWhenTheKernelRefuses) {
  if (!taskstats_times()) GTEST_SKIP() << "they are refused from the start";
  const pid_t child = ::fork();
  if (child == 0) {
    const KernelFiles files("/");
    ProcessDemand demand(files);
    const bool first = demand.source() == "taskstats";
    if (::setgid(65534) != 0 || ::setuid(65534) != 0) ::_exit(2);
    demand.look({::getpid()}, 0);
    ::_exit(first && demand.source() == "proc" ? 0 : 1);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  EXPECT_EQ(status, 0);
}

TEST(TaskstatsTimes, AreNotUsedByWhoChoosesAgainWithoutRights) {
  const pid_t child = ::fork();
  if (child == 0) {
    SensorSettings settings;
    settings.speed = 1;
    const auto sensors = Sensors::open(settings);
    if (!sensors || ::setgid(65534) != 0 || ::setuid(65534) != 0) ::_exit(2);
    (*sensors)->choose_source();
    ::_exit((*sensors)->source() == "proc" ? 0 : 1);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  EXPECT_EQ(status, 0);
}

}  // namespace
}  // namespace drover::taskstats_times_test
