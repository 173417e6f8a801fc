#include "common/process/tracing/traced_thread.h"

#include <memory>
#include <set>
#include <vector>

#include "common/process/tracing/changed_threads.h"
#include "common/process/tracing/thaw.h"
#include "tests/unit/traced_child.h"

namespace drover::traced_thread_test {
namespace {

std::unique_ptr<TracedChild> sleeper() {
  auto child = std::make_unique<TracedChild>([] {
    for (;;) pause();
    return 0;
  });
  child->await_sleep();
  child->seize();
  return child;
}

}  // namespace

TEST(TracedThread, AWaitForOneLeavesTheWordThatAnotherOneHasStopped) {
  sigset_t child_signal, before;
  sigemptyset(&child_signal);
  sigaddset(&child_signal, SIGCHLD);
  pthread_sigmask(SIG_BLOCK, &child_signal, &before);
  const auto one = sleeper();
  const auto other = sleeper();
  ASSERT_TRUE(other->thread().interrupt());
  const auto nothing = one->thread().wait_within(std::chrono::milliseconds(100));
  EXPECT_TRUE(nothing && !*nothing);
  const timespec at_once{};
  EXPECT_EQ(sigtimedwait(&child_signal, nullptr, &at_once), SIGCHLD);
  const auto stopped = other->thread().poll();
  EXPECT_TRUE(stopped && *stopped);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

TEST(TracedThread, AWaitEndsWhenTheThawIsGivenUp) {
  const auto child = sleeper();
  const ThawWaiter thaw([]() -> Status { return unreachable("its node is lost"); });
  const auto stop = child->thread().wait_for_stop();
  ASSERT_FALSE(stop);
  EXPECT_EQ(stop.error().kind, ErrorKind::kUnreachable);
}

TEST(TracedThread, AllThatHaveStoppedAreFoundAndFewWithoutALookAtTheOthers) {
  constexpr std::size_t kChildren = 10;
  std::vector<std::unique_ptr<TracedChild>> children(kChildren);
  for (auto& child : children) child = sleeper();
  for (const std::size_t count : {0U, 2U, 8U}) {
    std::set<pid_t> stopped, found;
    for (std::size_t i = kChildren - count; i < kChildren; ++i) {
      ASSERT_TRUE(children[i]->thread().interrupt());
      siginfo_t info{};
      const pid_t pid = children[i]->pid();
      ASSERT_EQ(waitid(P_PID, static_cast<id_t>(pid), &info, WSTOPPED | WNOWAIT | __WALL), 0);
      stopped.insert(pid);
    }
    std::size_t looks = 0;
    ASSERT_TRUE(look_at_changed(children, &TracedChild::pid, [&](auto& child) -> Status {
      ++looks;
      DROVER_TRY(const auto stop, child->thread().poll());
      if (stop) found.insert(child->pid());
      return stop ? child->thread().resume() : Status{};
    }));
    EXPECT_EQ(found, stopped);
    EXPECT_TRUE(count > 2 || looks == count) << looks;
  }
}

}  // namespace drover::traced_thread_test
