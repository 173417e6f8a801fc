// Where a task goes: to the node on which it gets the most CPU, by loadd's figures and by the tasks
// that this home has there now. Home wins a tie.
#pragma once

#include <chrono>
#include <map>
#include <vector>

#include "common/local/local.pb.h"
#include "migrate/tasks/control.pb.h"

namespace drover::tasks {

class TaskPlacement {
 public:
  using Clock = std::chrono::steady_clock;
  /// Beyond so many, tasks wait for each other, as under make -j without a number.
  static constexpr double kMostTasksForCpu = 4, kMostTasksBeyond = 8;
  /// That a node must have free for each, unless the job says more.
  static constexpr std::uint64_t kBytesOfTask = 256 << 20;
  /// For a node that has failed or refused; it doubles with each further time.
  static constexpr std::chrono::seconds kFirstRest{2}, kLongestRest{120};

  struct Choice {
    std::string node;         ///< empty: none
    bool is_pending = false;  ///< one will have room when a task has ended
  };

  /// All nodes, this one too; about once a second.
  void update(const std::vector<local::Node>& nodes);
  /// `node`: that the task is for, or empty. `at_home`: how many like it run there.
  Choice choose(const control::AddJob& job, const std::string& node, int at_home,
                Clock::time_point now) const;

  void begin(const std::string& node);
  void end(const std::string& node, bool has_node_failed, Clock::time_point now);

 private:
  struct Node {
    local::Node said;  // without a name if loadd does not know it
    int tasks = 0;
    double lately = 0;  // at least as many as its report has counted
    Clock::time_point rests_until;
    std::chrono::seconds rest{0};

    double speed_of_next() const;
    bool has_room(std::uint64_t bytes) const;
  };

  double speed_at_home(int running) const;

  local::Node home_;
  std::map<std::string, Node> nodes_;
};

}  // namespace drover::tasks
