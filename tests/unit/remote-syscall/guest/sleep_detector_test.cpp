#include "remote-syscall/guest/shortcuts/sleep_detector.h"

#include <gtest/gtest.h>
#include <semaphore.h>
#include <unistd.h>

#include <atomic>
#include <thread>

namespace drover::sleep_detector_test {
namespace {

using namespace std::chrono_literals;
constexpr int kCalls = 20;

/// Of a thread whose supervisor is busy, and takes up each call 10 ms late.
int sleeps_noticed(std::chrono::milliseconds sleep_between_calls) {
  std::atomic<pid_t> caller = 0;
  sem_t answered;
  sem_init(&answered, 0, 0);
  const std::jthread program([&] {
    for (int i = 0; i <= kCalls; ++i) {
      std::this_thread::sleep_for(sleep_between_calls);
      caller = gettid();
      sem_wait(&answered);
    }
  });
  SleepDetector detector;
  int noticed = 0;
  for (int i = 0; i <= kCalls; ++i) {
    while (caller == 0) std::this_thread::yield();
    const auto until = std::chrono::steady_clock::now() + 10ms;
    while (std::chrono::steady_clock::now() < until) std::this_thread::yield();
    detector.on_call(caller.exchange(0));
    if (detector.take() && i > 0) ++noticed;
    sem_post(&answered);
  }
  return noticed;
}

TEST(SleepDetector, NoticesEverySleepThoughTheSupervisorIsLate) {
  EXPECT_EQ(sleeps_noticed(10ms), kCalls);
}

// A call before which the thread was preempted still counts.
TEST(SleepDetector, TakesTheWaitForTheSupervisorForNoSleep) {
  if (access("/proc/self/schedstat", R_OK) != 0) GTEST_SKIP() << "needs CONFIG_SCHED_INFO";
  EXPECT_LT(sleeps_noticed(0ms), kCalls / 2);
}

}  // namespace
}  // namespace drover::sleep_detector_test
