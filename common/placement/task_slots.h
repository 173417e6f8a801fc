// Where a task goes, and whether it stays there. loadd says ahead what each further task would
// cost on each node, and the next exec takes the cheapest slot that is free. Nothing here waits or
// reads a clock, so the simulation runs it, too.
#pragma once

#include <sys/types.h>

#include <array>
#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "common/placement/link_load.h"
#include "common/placement/task_accounts.h"
#include "common/reason.h"

namespace drover {

/// Beyond so many on a node, tasks wait for each other, as under make -j without a number.
constexpr double most_tasks(double cpus) { return 4 * cpus + 8; }

/// Says which tasks a job has, and where they may go.
struct TaskWish {
  std::string job;
  std::vector<std::string> only_nodes{};  ///< empty: any
  std::string node{};                     ///< that it is meant for, or empty
  bool must_leave = false;
  std::uint64_t memory_bytes = 0;
  int at_home = 0;        ///< how many others of the job have stayed at their execs, and still run
  int others_lately = 0;  ///< the same of other jobs, too lately for loadd to know
  int waiting = 0;        ///< other commands that would be at home, too, if it had room
  bool is_reserved = false;  ///< loadd has reserved its memory on `node`
};

class TaskSlots {
 public:
  using Clock = std::chrono::steady_clock;
  /// What a task is taken to need until one of its kind has ended, unless the job says more. A node
  /// keeps as much free beside its tasks.
  static constexpr std::uint64_t kBytesOfTask = 256 << 20;
  /// A node that has failed or refused gets none for a time that doubles with each further failure.
  static constexpr std::chrono::seconds kFirstRest{2}, kLongestRest{120};

  struct Choice {
    std::string node;  ///< empty: none
    /// Without a node: kLinkBound, kNodeBusy for the one that it is meant for, or kNoBetterNode.
    Reason reason = Reason::kMoreCpuTime;
    bool is_pending = false;  ///< it is to wait, since home has no room for it either
  };
  /// What a node says of a task that mostly waits. All is since its start.
  struct Progress {
    double cpu_seconds = 0;
    double waited_seconds = 0;
    double link_bytes = 0;  ///< of the user's files
  };

  void update(local::Slots slots);
  Choice choose(const TaskWish& wish, const TaskDemand& demand, Clock::time_point now) const;

  /// So many commands of a job may be busy at home. 0 if loadd has not told.
  int width_of_home() const;

  void begin(pid_t task, const std::string& node, const TaskDemand& demand,
             std::uint64_t wished_bytes = 0);
  /// Whether the task is to be discarded and run at home: since home became the better place, it
  /// has waited for as long as it would take to do its work again.
  bool has_lost(pid_t task, const TaskWish& wish, const Progress& progress);
  void end(pid_t task, bool has_node_failed, Clock::time_point now);

  const LinkLoad& link_load() const { return link_load_; }

 private:
  struct Node {
    local::Slots::Node said;  // without a name if loadd does not know it
    int tasks = 0;
    std::uint64_t promised_bytes = 0;                // to its tasks
    std::array<std::uint64_t, 3> promised_lately{};  // the most in each of the last periods
    std::uint64_t bytes_for_tasks = 0;               // what would be free without them
    Clock::time_point rests_until;
    std::chrono::seconds rest{0};

    void take_free_bytes();
    bool has_room(std::uint64_t bytes) const;
    double wear() const;
  };
  struct Task {
    std::string node;
    double link_use = 0;
    std::uint64_t bytes = 0;
    double waited_seconds = 0;
    double lost_seconds = 0;
  };

  bool may_take(const TaskWish& wish, const std::string& name, const Node& node) const;
  int threads_at_home(const TaskWish& wish) const;
  double cost_of_link(const Node& node, const TaskDemand& demand) const;

  local::Slots slots_;  // without its nodes
  std::map<std::string, Node> nodes_;
  std::map<pid_t, Task> tasks_;
  LinkLoad link_load_;  // of `tasks_`
};

}  // namespace drover
