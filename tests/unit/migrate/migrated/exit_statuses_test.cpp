#include "migrate/migrated/jobs/exit_statuses.h"

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <thread>

namespace drover::exit_statuses_test {
namespace {

/// What is heard of a process that does `act` once it is watched.
std::optional<int> heard_of(EventLoop& loop, ExitStatuses& exits, void (*act)()) {
  const auto root = std::make_shared<JobRoot>();
  root->pid = ::fork();
  if (root->pid == 0) {
    ::raise(SIGSTOP);
    std::thread([] {}).join();
    act();
  }
  ::waitpid(root->pid, nullptr, WUNTRACED);
  exits.watch(root);
  ::kill(root->pid, SIGCONT);
  ::waitpid(root->pid, nullptr, 0);
  const auto limit = loop.after(std::chrono::seconds(20), [&] { loop.stop(); });
  const auto look = loop.every(std::chrono::milliseconds(1), [&] {
    if (root->wait_status) loop.stop();
  });
  EXPECT_TRUE(loop.run());
  return root->wait_status;
}

TEST(ExitStatuses, TheEndOfAReapedProcessIsKnownAmongFewJobsAndMany) {
  if (::geteuid() != 0 || !std::filesystem::exists("/proc/net/connector") ||
      std::filesystem::read_symlink("/proc/self/ns/pid") != "pid:[4026531836]")
    GTEST_SKIP() << "needs root and the connector, outside of any container";
  const auto loop = *EventLoop::create();
  ExitStatuses exits(*loop);
  EXPECT_EQ(heard_of(*loop, exits, [] { ::_exit(0); }), 0);
  EXPECT_EQ(heard_of(*loop, exits, [] { ::raise(SIGKILL); }), SIGKILL);
  exits.keep_only([](const JobRoot&) { return false; });
  for (std::size_t i = 0; i < ExitStatuses::kMostFiltered; ++i)
    exits.watch(std::make_shared<JobRoot>(JobRoot{"", static_cast<pid_t>(i + 1), 0, ""}));
  EXPECT_EQ(heard_of(*loop, exits, [] { ::_exit(3); }), W_EXITCODE(3, 0));
}

}  // namespace
}  // namespace drover::exit_statuses_test
