// The agents that taskd has started, one for each set of credentials. Any thread may use it.
#pragma once

#include <chrono>
#include <map>
#include <mutex>

#include "migrate/tasks/holder/description.h"

namespace drover::tasks {

class Agents {
 public:
  /// After its last task has begun. It knows the digests of the programs that the user runs.
  static constexpr std::chrono::minutes kLife{10};

  /// `state_dir`: for what the agents remember; empty for nowhere.
  explicit Agents(std::string state_dir) : state_dir_(std::move(state_dir)) {}

  /// Gives the socket on which the agent speaks about that task.
  Result<LocalSocket> hand_over(const Description& task);
  /// Those to all nodes if it is empty.
  void close_links(const std::string& node);
  /// Dismisses those that are unused, and reaps those that have exited. To be called now and then.
  void tend();

 private:
  struct Agent {
    std::shared_ptr<LocalSocket> socket;
    std::chrono::steady_clock::time_point used;
  };

  Result<std::shared_ptr<LocalSocket>> socket_of(const std::vector<id_t>& ids);
  Result<LocalSocket> spawn(const std::vector<id_t>& ids);
  OwnedFd open_history(uid_t uid) const;

  const std::string state_dir_;
  std::mutex mutex_;  // for the rest
  std::map<std::vector<id_t>, Agent> agents_;
  std::vector<pid_t> children_;
};

}  // namespace drover::tasks
