#include "migrate/migrated/jobs/awaited_jobs.h"

#include <gtest/gtest.h>

namespace drover::awaited_jobs_test {
namespace {

using namespace std::chrono_literals;
using Clock = EventLoop::Clock;

constexpr pid_t kMosrun = 100;
constexpr pid_t kAnother = 101;

TEST(AwaitedJobs, AnOrderIsTriedWhenItsProcessHasComeAndNotBefore) {
  auto loop = EventLoop::create();
  ASSERT_TRUE(loop);
  AwaitedJobs awaited(**loop);
  int tried = 0;
  awaited.await(kMosrun, [&] {
    ++tried;
    (*loop)->stop();
  });
  const auto began = Clock::now();
  const auto another = (*loop)->after(50ms, [&] {
    awaited.has_come(kAnother);
    EXPECT_EQ(tried, 0);
  });
  const auto mosrun = (*loop)->after(100ms, [&] { awaited.has_come(kMosrun); });
  ASSERT_TRUE((*loop)->run());
  EXPECT_EQ(tried, 1);
  EXPECT_LT(Clock::now() - began, AwaitedJobs::kPatience);
  awaited.has_come(kMosrun);
  EXPECT_EQ(tried, 1) << "once";
}

TEST(AwaitedJobs, AnOrderForAProcessThatDoesNotBecomeAJobIsTriedInTheEnd) {
  auto loop = EventLoop::create();
  ASSERT_TRUE(loop);
  AwaitedJobs awaited(**loop);
  const auto began = Clock::now();
  awaited.await(kMosrun, [&] { (*loop)->stop(); });
  ASSERT_TRUE((*loop)->run());
  EXPECT_GE(Clock::now() - began, AwaitedJobs::kPatience);
}

}  // namespace
}  // namespace drover::awaited_jobs_test
