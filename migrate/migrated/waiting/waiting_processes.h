// Keeps the processes of jobs waiting that home has no room for. It looks at them and at home's
// memory, asks WaitingRules for each job, has process-holder stop those that are to wait, and tells
// taskd which commands may start. The result is in the lineage, where listings and reports find it.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "common/cgroup.h"
#include "migrate/memory_limits.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/tasks/job_tasks.h"
#include "migrate/migrated/waiting/holder_link.h"
#include "migrate/migrated/waiting/waiting_rules.h"
#include "migrate/migrated/waiting/yielding_rules.h"

namespace drover {

class WaitingProcesses {
 public:
  struct Hooks {
    /// Such a job has to fit into home, and CRIU could not take a process that is held.
    std::function<bool(const JobRoot&)> has_checkpoints;
    /// The process is to wait while its memory is being sent, so its move is to stop it now.
    std::function<void(const Job&)> hurry;
  };

  /// All outlive this.
  WaitingProcesses(NodeContext& context, Children& children, JobRegistry& jobs,
                   DescendantWatch& descendants, JobTasks& tasks, Hooks hooks);

  /// Its deputy is about to stop the process, which is not held any more during this attempt.
  void hand_over(const Job& job);
  /// The process stands still for its move. In a personal cluster, its siblings may have to yield.
  void make_way(const Job& job);
  /// The attempt has failed. The next may wait for memory, and the process must not grow meanwhile.
  void take_back(const Job& job);

 private:
  using Clock = EventLoop::Clock;
  struct Watched {
    WaitingRules rules;
    YieldingRules yielding;
    std::vector<CgroupDirectory> cgroups;
    std::string groups;           // the paths of `cgroups` together
    std::uint64_t available = 0;  // bytes at the last look
  };
  struct Sample {
    std::int64_t runtime_ns = 0;
    std::uint64_t start_ticks = 0;
    bool has_run = false;  // since the look before
    WaitingRules::Process process;
  };

  void look();
  void look_within(std::chrono::milliseconds time);
  void watch_memory();
  std::map<std::string, std::vector<const Lineage::Member*>> members_by_job() const;
  std::optional<Sample> sample(const Lineage::Member& member);
  WaitingRules::Home read_home(const Watched& job, std::uint64_t resident);
  std::chrono::milliseconds judge(Watched& job, const std::vector<const Lineage::Member*>& members,
                                  std::map<pid_t, Sample>& samples);
  void add_yielding(order::HoldProcesses& order) const;
  void send_holds();
  void send_turns();

  NodeContext& context_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  JobTasks& tasks_;
  Hooks hooks_;
  HolderLink holder_;
  std::map<std::string, Watched> watched_;  // by the outermost job
  std::map<pid_t, Sample> samples_;
  std::map<std::string, std::vector<MemoryDomain>> domains_;  // as just read, by Watched::groups
  std::map<pid_t, std::uint64_t> handed_over_;                // with the epochs of their moves
  std::set<pid_t> paused_;                                    // of those
  std::set<pid_t> marked_;                                    // in the lineage
  bool awaits_start_ = false;
  Clock::time_point next_look_ = Clock::time_point::max();
  EventLoop::Hold timer_, memory_timer_;
};

}  // namespace drover
