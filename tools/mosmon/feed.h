// Where mosmon's figures come from: loadd's and migrated's local sockets.
#pragma once

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/local/client.h"
#include "common/owned_fd.h"
#include "common/process/arguments.h"
#include "tools/mosmon/cluster.h"

namespace drover::mosmon {

/// Asks both daemons of this node. One that is not there is asked again the next time.
class Feed {
 public:
  /// `run_dir` is where their sockets are.
  explicit Feed(std::string run_dir) : run_dir_(std::move(run_dir)) {}

  /// Waits at most kPatience for each answer. Jobs are asked for only `with_jobs`: to list them is
  /// work for migrated.
  Report ask(bool with_jobs = false);

  static constexpr std::chrono::milliseconds kPatience{2000};
  /// Moves that are asked for at a time; of more, the older ones are not told.
  static constexpr std::uint32_t kMostMoves = 200;

 private:
  Result<std::vector<local::Reply>> ask(std::optional<LocalClient>& client, const char* daemon,
                                        const local::Request& request);
  void ask_jobs(Report& report);

  std::string run_dir_;
  std::optional<LocalClient> loadd_;
  std::optional<LocalClient> migrated_;
  std::uint64_t last_move_ = 0;
  ArgumentReader arguments_;
};

/// Asks again and again in a thread of its own: keys are obeyed whatever a daemon is at.
class Watcher {
 public:
  static Result<std::unique_ptr<Watcher>> start(Feed feed, std::chrono::milliseconds period);

  /// Whether reports are to have the jobs; a new one comes at once if that is new.
  void follow_jobs(bool follow);

  /// Readable when there are reports to take.
  int fd() const { return ready_.get(); }
  /// The reports since the last time, oldest first.
  std::vector<Report> take();

 private:
  Watcher(OwnedFd ready, Feed feed, std::chrono::milliseconds period);
  void run(const std::stop_token& stop);

  OwnedFd ready_;  // an eventfd(2)
  Feed feed_;
  std::chrono::milliseconds period_;
  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::vector<Report> reports_;
  bool with_jobs_ = false;
  std::jthread thread_;  // last: it is joined before the rest goes
};

}  // namespace drover::mosmon
