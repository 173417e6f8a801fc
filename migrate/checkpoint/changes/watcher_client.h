// A checkpointer's connection to the file watcher (file_watcher.h) of the job's user.
#pragma once

#include <chrono>
#include <span>

#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/checkpointer.pb.h"

namespace drover::checkpoint {

/// Once the connection has failed, every call gives that error.
class WatcherClient {
 public:
  /// As root, and without threads: starts the watcher if none runs.
  explicit WatcherClient(const Order& order);

  /// When this returns, the job's log has all that has happened. An error if it is not watched.
  Status catch_up() { return ask({}); }
  /// From now on the job's changes go into that log. `pipes`: those from outside, for a new job.
  Status use_log(const ChangeLogs& logs, std::uint64_t number, std::span<const OwnedFd> pipes = {});
  /// Of the job's first process.
  std::string working_directory() const;

  static constexpr std::chrono::seconds kPatience{20};

 private:
  Status ask(std::span<const int> fds);

  WatchRequest request_;
  Result<LocalSocket> socket_;
};

/// Has a job watched that is about to run, from its beginning or from a checkpoint. For a process
/// of root's, which becomes the job's user.
Status watch_new_job(const Order& order);

}  // namespace drover::checkpoint
