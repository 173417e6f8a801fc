#include "common/process/interrupted/sleeping_call.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <future>
#include <thread>

namespace drover::sleeping_call_test {
namespace {

TEST(SleepingCall, AThreadThatNeverSleepsIsGivenUp) {
  std::promise<pid_t> tid;
  const std::jthread spinner([&](const std::stop_token& stop) {
    tid.set_value(gettid());
    while (!stop.stop_requested()) {
    }
  });
  const pid_t spins = tid.get_future().get();
  // It may have slept on its way into the loop.
  for (;;) {
    const auto found = stack_once_asleep(spins, std::chrono::milliseconds(20));
    ASSERT_TRUE(found) << found.error().message();
    if (!*found) break;
  }
}

TEST(SleepingCall, OneThatSleepsTellsItsStack) {
  std::promise<pid_t> tid;
  std::promise<void> done;
  std::uint64_t frame = 0;
  const std::jthread sleeper([&] {
    frame = reinterpret_cast<std::uint64_t>(__builtin_frame_address(0));
    tid.set_value(gettid());
    done.get_future().wait();
  });
  const auto stack = stack_once_asleep(tid.get_future().get(), std::chrono::seconds(20));
  done.set_value();
  ASSERT_TRUE(stack && *stack);
  EXPECT_LT(frame - (*stack)->value(), 16 * kPageSize);
}

}  // namespace
}  // namespace drover::sleeping_call_test
