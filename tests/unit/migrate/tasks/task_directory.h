// A directory that stands for a user's files at home.
#pragma once

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "common/clock.h"
#include "migrate/tasks/agent/commit.h"

namespace drover::task_directory {

class TaskDirectoryTest : public testing::Test {
 protected:
  TaskDirectoryTest() {
    std::string name = "/tmp/drover-task-XXXXXX";
    directory_ = std::filesystem::canonical(::mkdtemp(name.data()));
  }
  void TearDown() override {
    std::filesystem::remove_all(directory_);
    ::umask(umask_);
  }

  std::string path(const std::string& name) const { return directory_ + "/" + name; }
  void put(const std::string& name, const std::string& text) const {
    std::ofstream(path(name)) << text;
  }
  void append(const std::string& name, const std::string& text) const {
    std::ofstream(path(name), std::ios::app) << text;
  }
  std::string get(const std::string& name) const {
    std::stringstream text;
    text << std::ifstream(path(name)).rdbuf();
    return text.str();
  }
  struct stat status_of(const std::string& name) const {
    struct stat status {};
    ::lstat(path(name).c_str(), &status);
    return status;
  }
  std::int64_t time_of(const std::string& name) const { return in_ns(status_of(name).st_mtim); }

  /// "committed", "discarded" or "failed". `signaled_ns`: when the task was interrupted.
  std::string commit(const tasks::wire::Log& log, std::optional<std::int64_t> signaled_ns = {}) {
    tasks::wire::Start start;
    const auto streams = tasks::InheritedStreams::describe({}, {}, start);
    const tasks::wire::Outcome outcome;
    tasks::CommitClock clock(last_ns_);
    tasks::Commit changes(log, outcome, *streams, clock);
    if (signaled_ns) changes.protect_changes_since(*signaled_ns);
    const auto discard = changes.run();
    tasks::CommitClock::await(clock.due_ns());
    return !discard ? "failed" : *discard ? "discarded" : "committed";
  }

  std::string directory_;
  std::int64_t last_ns_ = 0;
  const mode_t umask_ = ::umask(022);
};

}  // namespace drover::task_directory
