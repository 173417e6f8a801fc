// All that places this node's work: it turns migrated's lists of jobs and the nodes' vectors into
// orders for moves, and into slots for tasks. It neither waits nor reads a clock, so the daemon and
// the simulation run the same one.
//
// The policy (docs/internals/placement.md has the numbers and their reasons):
//
// - A place costs the time that a process needs there for a CPU second, and the time that others
//   lose by it: for CPUs, memory, calls to home and the link (placement/cost.h). Load is counted in
//   whole threads, so moves come to an end.
// - A process is expected to run as long again as it has, unless the record of its program or its
//   siblings know better (placement/program_history.h).
// - Each process is decided by one function, whose rules are tried in this order
//   (placement/decision.h):
//     1. Tasks, brief programs, locked processes and those on their way are left alone.
//     2. A process leaves a node that drains or is short of memory, and comes home from a stay that
//        costs home more than it saves (placement/stay_accounts.h).
//     3. It stays if it sleeps, if no node can take it, or if it has just been placed.
//     4. It stays unless another node is cheaper by `hysteresis`.
//     5. It stays at home while it imports libraries, while it starts and is mostly in the kernel,
//        or while its account is in debt.
//     6. It moves if what it gains in its expected time covers the move.
//   The rule that has decided is its Reason (common/reason.h), for reports and metrics too.
// - Once a second a round takes the forced moves first, then relieves nodes that are short of
//   memory, then makes the moves that gain most. It sends only this home's share to a node that
//   other homes see too, and no more than the link carries (placement/round.h).
// - A program that is known to compute is decided at its exec, and young processes five times a
//   second. mosrun -r and -b name the place of all that a job starts.
// - A process that waits for a place counts as busy at home. One that waits for memory leaves at
//   any cost (migrate/migrated/waiting/waiting_rules.h).
// - A task takes the cheapest slot that is free, by the same costs (common/placement/task_slots.h).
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
