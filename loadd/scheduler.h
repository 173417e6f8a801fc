// All that places this node's work: it turns migrated's lists of jobs and the nodes' vectors into
// orders for moves, and into slots for tasks. It neither waits nor reads a clock, so the daemon and
// the simulation run the same one.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "common/placement/program_records.h"
#include "loadd/placement/balancer.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/program_history.h"
#include "loadd/placement/stay_accounts.h"

namespace drover {

class Scheduler {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  using Nodes = std::vector<KnownNode>;
  using Orders = std::vector<MoveOrder>;
  using Exits = std::span<const KernelAccounting::Exit>;

  /// `exists` says whether a process does. The next program of a build is executed within
  /// milliseconds of the last one's end, and is to get its place.
  Scheduler(HomeNode home, PlacementSettings settings, std::uint64_t seed,
            std::function<bool(pid_t)> exists);
  Scheduler(const Scheduler&) = delete;
  Scheduler& operator=(const Scheduler&) = delete;

  struct Outcome {
    Orders orders;
    bool has_new_process = false;  ///< one that a job has started
  };
  /// Takes the list of each period. Without `nodes` nothing is decided. Each order that does not
  /// cancel has to be followed by `move_ended`.
  Outcome take_period(TimePoint now, const local::JobList& list, Exits exits, const Nodes& nodes);
  /// Takes a list in between, by which only young processes and losing stays are judged.
  Orders take_glance(TimePoint now, const local::JobList& list, Exits exits, const Nodes& nodes);
  /// Takes processes that have just executed one of `placed_at_exec`.
  Orders take_execs(TimePoint now, const local::JobList& list, const Nodes& nodes);
  void move_ended(TimePoint now, const MoveOrder& order, const Result<local::Migrated>& moved);
  /// Gives the slots without the records.
  local::Slots take_slots(TimePoint now, const local::TakeSlots& request, const Nodes& nodes);

  const std::vector<ProgramHistory::Program>& placed_at_exec() const {
    return programs_.placed_at_exec();
  }
  /// As of the last period.
  const std::vector<JobFigures>& jobs() const { return jobs_; }
  Balancer& balancer() { return balancer_; }
  const Balancer& balancer() const { return balancer_; }
  ProgramRecords& records() { return records_; }

 private:
  void complete(JobFigures& job) const;
  Orders decide(TimePoint now, const local::JobList& list, const std::vector<JobFigures>& jobs,
                const Nodes& nodes, const std::function<Orders()>& balance);
  /// By mosrun -r, which comes before the balancer, or by -b, which needs its view of the jobs.
  enum class Asked : bool { kNode, kBest };
  void place_as_asked(TimePoint now, const local::JobList& list,
                      const std::vector<JobFigures>& jobs, const Nodes& nodes, Asked asked,
                      Orders& orders);
  std::optional<MoveOrder> place_as_asked(TimePoint now, const local::Job& job,
                                          const JobFigures& figures, const Nodes& nodes,
                                          bool at_exec);

  std::string home_;
  std::function<bool(pid_t)> exists_;
  ProgramRecords records_;
  JobWatch watch_;
  ProgramHistory programs_{records_};
  StayAccounts accounts_{records_};
  Balancer balancer_;
  std::vector<JobFigures> jobs_;
};

}  // namespace drover
