// Has the files of a job with checkpoints watched before it runs
// (migrate/checkpoint/changes/watcher_client.h).
#pragma once

#include <chrono>
#include <functional>
#include <map>

#include "common/process/pidfd.h"
#include "migrate/checkpoint/checkpointer.pb.h"
#include "migrate/migrated/checkpoints/checkpointed_jobs.h"
#include "migrate/migrated/node/settings.h"

namespace drover {

/// What every checkpointer is told of its job.
checkpoint::Order checkpointer_order(const CheckpointedJob& job, const NodeContext& context);

class WatchStarts {
 public:
  /// `context` outlives this.
  explicit WatchStarts(const NodeContext& context) : context_(context) {}
  WatchStarts(const WatchStarts&) = delete;
  WatchStarts& operator=(const WatchStarts&) = delete;

  /// Calls `done` when the job may run. If it is not watched then, its change log shows that.
  /// `asker`: the process that has registered it.
  void start(const CheckpointedJob& job, pid_t asker, std::function<void()> done);

  /// Less than mosrun waits for its answer.
  static constexpr std::chrono::seconds kPatience{12};

 private:
  struct Start {
    LocalSocket checkpointer;
    Pidfd process;
    std::function<void()> done;
    EventLoop::Hold exit{};
    EventLoop::Hold timer{};
  };

  Status begin(const CheckpointedJob& job, pid_t asker, const std::function<void()>& done);
  void finish(const std::string& id);

  const NodeContext& context_;
  std::map<std::string, Start> starts_;  // by job
};

}  // namespace drover
