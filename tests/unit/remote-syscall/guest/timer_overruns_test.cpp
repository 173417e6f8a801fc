#include "remote-syscall/guest/body/timer_overruns.h"

#include <gtest/gtest.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>

namespace drover::timer_overruns_test {
namespace {

constexpr int kTimer = 3;
constexpr int kOther = 4;

void deliver(TimerOverruns& overruns, int timer, int count) {
  siginfo_t info{};
  info.si_code = SI_TIMER;
  info.si_timerid = timer;
  info.si_overrun = count;
  overruns.delivered(info);
}

std::int64_t result_of(TimerOverruns& overruns, int call, int argument, std::int64_t result,
                       ByteView data = {}) {
  CallRequest request;
  request.number = call;
  request.arguments[0] = static_cast<std::uint64_t>(argument);
  CallReply reply;
  reply.result = result;
  reply.data = data;
  return overruns.result_of(request, reply);
}

/// timer_getoverrun(2), to which home replies 0.
std::int64_t asked(TimerOverruns& overruns, int timer) {
  return result_of(overruns, SYS_timer_getoverrun, timer, 0);
}

TEST(TimerOverruns, AreThoseOfTheLastSignalThatAHandlerGot) {
  TimerOverruns overruns;
  EXPECT_EQ(result_of(overruns, SYS_timer_getoverrun, kTimer, 7), 7) << "none was got here";
  deliver(overruns, kTimer, 5);
  deliver(overruns, kOther, 2);
  EXPECT_EQ(asked(overruns, kTimer), 5);
  EXPECT_EQ(asked(overruns, kOther), 2);
  EXPECT_EQ(result_of(overruns, SYS_timer_getoverrun, kTimer, -EINVAL), -EINVAL);
  TimerOverruns elsewhere(overruns.known());
  EXPECT_EQ(asked(elsewhere, kTimer), 5) << "it has moved on";
  deliver(overruns, kTimer, 1);
  EXPECT_EQ(asked(overruns, kTimer), 1);
}

TEST(TimerOverruns, BeginAnewWithATimerThatIsSetOrDeleted) {
  for (const int call : {SYS_timer_settime, SYS_timer_delete}) {
    TimerOverruns overruns;
    deliver(overruns, kTimer, 5);
    deliver(overruns, kOther, 2);
    EXPECT_EQ(result_of(overruns, call, kTimer, -EINVAL), -EINVAL);
    EXPECT_EQ(asked(overruns, kTimer), 5) << "it was not";
    EXPECT_EQ(result_of(overruns, call, kTimer, 0), 0);
    EXPECT_EQ(asked(overruns, kTimer), 0);
    EXPECT_EQ(asked(overruns, kOther), 2);
  }
}

TEST(TimerOverruns, AreHomesToTellWhenACallHasTakenTheSignalSince) {
  TimerOverruns overruns;
  deliver(overruns, kTimer, 5);
  siginfo_t info{};
  info.si_code = SI_TIMER;
  info.si_timerid = kTimer;
  const auto taken = std::as_bytes(std::span(&info, 1));
  EXPECT_EQ(result_of(overruns, SYS_rt_sigtimedwait, 0, SIGRTMIN, taken), SIGRTMIN);
  EXPECT_EQ(asked(overruns, kTimer), 0);

  deliver(overruns, kTimer, 5);
  deliver(overruns, kOther, 2);
  signalfd_siginfo read[2]{};
  for (auto& one : read) one.ssi_code = SI_TIMER;
  read[0].ssi_tid = 9;
  read[1].ssi_tid = kTimer;
  const auto data = std::as_bytes(std::span(read));
  EXPECT_EQ(result_of(overruns, SYS_read, 0, sizeof read, data), std::int64_t{sizeof read});
  EXPECT_EQ(asked(overruns, kTimer), 0);
  EXPECT_EQ(asked(overruns, kOther), 2);
  result_of(overruns, SYS_read, 0, 130, ByteView(data).first(130));
  EXPECT_EQ(asked(overruns, kOther), 2) << "that was from another file";
  result_of(overruns, SYS_rt_sigtimedwait, 0, SIGRTMIN);
  EXPECT_EQ(asked(overruns, kOther), 0) << "nobody knows which that was";
}

}  // namespace
}  // namespace drover::timer_overruns_test
