// Lets one commit run at a time. While one waits for the disk in fsync(2), others may run that have
// nothing to do with its files: to it they are like any other process. Any thread may use it.
#pragma once

#include <condition_variable>
#include <functional>
#include <list>
#include <mutex>
#include <set>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class CommitTurns {
 public:
  /// Is held for the whole of a commit.
  class Turn {
   public:
    /// Waits for it. Both outlive it.
    Turn(CommitTurns& turns, const wire::Log& log);

    /// Lets others run during `wait`, and keeps its errno.
    bool step_aside(const std::function<bool()>& wait);

   private:
    using Paths = std::set<std::string_view>;
    struct Footprint {
      Paths changed;
      Paths relied_on;  // after its first change
      bool changes_in_place = false, writes_inherited = false, relies_on_content = false;
    };

    const Footprint& footprint();
    bool could_disturb(Turn& other);

    CommitTurns& turns_;
    const wire::Log& log_;
    std::optional<Footprint> footprint_;
    std::unique_lock<std::mutex> lock_;
  };

 private:
  std::mutex mutex_;  // for the user's files, and the rest
  std::condition_variable has_resumed_;
  std::list<Turn*> aside_;
};

}  // namespace drover::tasks
