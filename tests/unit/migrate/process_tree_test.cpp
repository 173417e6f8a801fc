#include "migrate/process_tree.h"

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <set>
#include <thread>

namespace drover::process_tree_test {
namespace {

/// A process that waits to be killed, and one of its own that it has started.
struct Pair {
  pid_t child = 0;
  pid_t grandchild = 0;
};

Pair start_pair() {
  int pipe_fds[2];
  EXPECT_EQ(::pipe(pipe_fds), 0);
  Pair pair;
  pair.child = ::fork();
  if (pair.child == 0) {
    const pid_t pid = ::fork();
    if (pid != 0 && ::write(pipe_fds[1], &pid, sizeof pid) != sizeof pid) ::_exit(1);
    for (;;) ::pause();
  }
  EXPECT_EQ(::read(pipe_fds[0], &pair.grandchild, sizeof(pid_t)), ssize_t{sizeof(pid_t)});
  ::close(pipe_fds[0]);
  ::close(pipe_fds[1]);
  return pair;
}

TEST(ProcessTree, WhatAnyThreadHasStartedIsFoundOnce) {
  Pair pair;
  std::set<pid_t> seen;
  std::thread starter([&] {
    pair = start_pair();
    // While its thread lives they are in that thread's list.
    for (const ProcessGlance& one : glance_at_trees({::getpid(), pair.child})) {
      EXPECT_TRUE(seen.insert(one.pid).second);
      EXPECT_TRUE(one.pid != pair.grandchild || one.parent == pair.child);
    }
  });
  starter.join();
  EXPECT_TRUE(seen.count(::getpid()) && seen.count(pair.child) && seen.count(pair.grandchild));
  ::kill(pair.grandchild, SIGKILL);
  ::kill(pair.child, SIGKILL);
  ::waitpid(pair.child, nullptr, 0);
  EXPECT_TRUE(glance_at_trees({pair.child}).empty());
}

}  // namespace
}  // namespace drover::process_tree_test
