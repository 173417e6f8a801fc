#include "common/crash_report.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <functional>
#include <stdexcept>
#include <thread>

#include "common/allowed_calls.h"
#include "common/version.h"

namespace drover::crash_report_test {

using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

struct Ending {
  int status = 0;
  std::string said;
};

/// Of a child that reports its crashes, also where a sanitizer has a handler.
Ending ending_of(const std::function<void()>& work) {
  std::array<int, 2> ends{};
  EXPECT_EQ(pipe(ends.data()), 0);
  const pid_t child = fork();
  if (child == 0) {
    dup2(ends[1], STDERR_FILENO);
    const rlimit no_core{0, 0};
    setrlimit(RLIMIT_CORE, &no_core);
    for (const int number : {SIGSEGV, SIGBUS, SIGABRT, SIGILL})
      std::ignore = signal(number, SIG_DFL);
    report_crashes();
    [&]() noexcept { work(); }();
    _exit(0);
  }
  close(ends[1]);
  Ending ending;
  for (char letter = 0; read(ends[0], &letter, 1) == 1;) ending.said += letter;
  close(ends[0]);
  waitpid(child, &ending.status, 0);
  return ending;
}

bool was_killed(const Ending& ending, int signal) {
  return WIFSIGNALED(ending.status) && WTERMSIG(ending.status) == signal;
}

void write_to_a_secret_address() {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the fault is wanted
  *reinterpret_cast<volatile int*>(0x5ec2e7000) = 1;
}

// NOLINTNEXTLINE(misc-no-recursion): the overflow is wanted
int recurse(volatile const int* depth) {
  const volatile int deeper = *depth + 1;
  return deeper < 0 ? 0 : recurse(&deeper) + 1;
}

/// ThreadSanitizer fails if a fault's signal arrives within its fork(), or at its own thread. So
/// the calls bypass it, and the signal names the main thread.
void get_from_another_process(int signal) {
  const long sender = syscall(SYS_fork);
  if (sender == 0) syscall(SYS_exit, syscall(SYS_tgkill, getppid(), getppid(), signal));
  syscall(SYS_wait4, sender, nullptr, 0, nullptr);
}

TEST(CrashReport, HasTheBuildAndFramesButNotTheFaultingAddress) {
  const Ending ending = ending_of(write_to_a_secret_address);
  EXPECT_TRUE(was_killed(ending, SIGSEGV));
  EXPECT_THAT(ending.said, HasSubstr(fmt::format("crashed with SIGSEGV (Drover@{:08x} {})\n",
                                                 build_id(), DROVER_VERSION)));
  EXPECT_THAT(ending.said, ContainsRegex(": #0 common_test 0x[0-9a-f]+ [0-9a-f]{40}\n"));
  EXPECT_THAT(ending.said, ContainsRegex(": #[0-9]+ libc.so.6 0x"));
  EXPECT_THAT(ending.said, Not(HasSubstr("5ec2e7")));
}

TEST(CrashReport, HasTheTypeOfAnExceptionButNotItsText) {
  const Ending ending = ending_of([] { throw std::out_of_range("a secret"); });
  EXPECT_TRUE(was_killed(ending, SIGABRT));
  EXPECT_THAT(ending.said, HasSubstr("uncaught exception St12out_of_range\n"));
  EXPECT_THAT(ending.said, Not(HasSubstr("secret")));
}

TEST(CrashReport, IsWrittenWhenTheStackOverflows) {
  const Ending ending = ending_of([] {
    const rlimit small{1 << 20, 1 << 20};
    setrlimit(RLIMIT_STACK, &small);
    const int depth = 0;
    recurse(&depth);
  });
  EXPECT_TRUE(was_killed(ending, SIGSEGV));
  EXPECT_THAT(ending.said, HasSubstr("#47 "));
  EXPECT_THAT(ending.said, Not(HasSubstr("#48 ")));
}

TEST(CrashReport, ASignalFromAnotherProcessIsNoCrash) {
  const Ending ending = ending_of([] { get_from_another_process(SIGSEGV); });
  EXPECT_TRUE(was_killed(ending, SIGSEGV));
  EXPECT_EQ(ending.said, "");
}

TEST(CrashReport, AProgramThatTakesNoOutsideSignalsReportsTheFaultOfAnyThread) {
  const Ending ending = ending_of([] {
    block_outside_signals();
    for (const int signal : {SIGSEGV, SIGILL, SIGBUS, SIGABRT, SIGTERM})
      get_from_another_process(signal);
    std::thread([] { __builtin_trap(); }).join();
  });
  EXPECT_TRUE(was_killed(ending, SIGILL));
  EXPECT_THAT(ending.said, HasSubstr("crashed with SIGILL"));
}

TEST(CrashReport, EndsAProgramWhoseFilterForbidsSignals) {
  const Ending ending = ending_of([] {
    std::vector<AllowedCall> calls{{SYS_write}, {SYS_futex}, {SYS_getpid}, {SYS_exit_group}};
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    // Sanitizers map memory for a signal, or look up the stack before a function that never
    // returns.
    for (const std::uint32_t call : {SYS_sigaltstack, SYS_mmap, SYS_munmap, SYS_openat, SYS_read,
                                     SYS_close, SYS_prlimit64, SYS_sched_getaffinity})
      calls.push_back({call});
#endif
    if (allow_only(calls)) write_to_a_secret_address();
  });
  EXPECT_EQ(WEXITSTATUS(ending.status), 128 + SIGSEGV);
  EXPECT_THAT(ending.said, HasSubstr("#1 "));
}

}  // namespace drover::crash_report_test
