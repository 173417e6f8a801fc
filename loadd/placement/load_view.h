// The nodes as they will be: what they said a few seconds ago, and what has been ordered since.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/cost.h"
#include "loadd/placement/job_reservations.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/memory_trend.h"
#include "loadd/placement/promises.h"
#include "loadd/placement/reservations.h"
#include "loadd/placement/thread_count.h"

namespace drover {

/// Counts the load of each node in whole threads, and in two parts. It knows at any moment where
/// this node's own jobs are. The rest is told by the nodes' vectors, and its count changes only
/// when a vector cannot be explained by our jobs. Shares of CPU time are noisy and depend on the
/// placement itself, so decisions by them would never come to rest.
class LoadView {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// `settings` outlive this.
  LoadView(std::string home, const PlacementSettings& settings)
      : home_(std::move(home)), settings_(settings) {}

  /// Takes new vectors and the jobs as they are now.
  void update(TimePoint now, const std::vector<KnownNode>& nodes,
              const std::vector<JobFigures>& jobs);
  /// The same of jobs whose CPU time has not been measured again.
  void glance(TimePoint now, const std::vector<KnownNode>& nodes,
              const std::vector<JobFigures>& jobs);
  /// Takes new vectors only.
  void update(TimePoint now, const std::vector<KnownNode>& nodes);

  /// So many tasks run on each node now, between two lists of jobs.
  void take_tasks(const google::protobuf::Map<std::string, std::uint32_t>& tasks);
  /// A process at home has begun to compute, between two lists of jobs.
  void started(TimePoint now, const JobFigures& job);
  /// A job has been ordered to `target`: it counts as being there.
  void ordered(TimePoint now, const JobFigures& job, const std::string& target);
  /// The move has ended: the job is there, or still where it was.
  void ended(TimePoint now, pid_t pid, bool moved);
  /// A process is about to start there. Counts until it appears there, or for some seconds.
  /// Without a `pid`, any new job that appears there is taken for it.
  void reserve(TimePoint now, const std::string& node, pid_t pid);
  /// A process has ended: its place is free from now on, not only from the next list of jobs.
  void release(TimePoint now, pid_t pid);
  /// The same for all that count as load, and do not exist.
  void release_ended(TimePoint now, const std::function<bool(pid_t)>& exists);

  JobReservations& job_reservations() { return job_reservations_; }
  const JobReservations& job_reservations() const { return job_reservations_; }
  /// The threads on each node of the jobs that were placed at their start (mosrun -q and -b).
  std::unordered_map<std::string, double> threads_of_placed_jobs() const;

  /// What the job asks of a node. A job that mostly sleeps has no threads.
  Demand demand(const JobFigures& job) const;

  /// Where the job is or, if it is on its way by our order, will be.
  const std::string& place_of(const JobFigures& job) const;

  /// Whether somebody else than us has moved the job to the node where it is, within `seconds`.
  bool placed_by_user(TimePoint now, const JobFigures& job, double seconds) const;

  /// Threads at home that are no job's, as far as the lists tell.
  double others_at_home() const;
  /// Threads on that node, its own and its guests', that belong to no job of ours.
  double others_on(const std::string& node) const;
  /// How many of our tasks count in each node's load.
  std::unordered_map<std::string, double> tasks() const;
  /// Says where the threads of each job are that are no tasks.
  void describe_jobs(local::Slots& slots) const;

  /// Everything but why_not, in the order of `nodes`.
  std::vector<Place> places(const std::vector<KnownNode>& nodes) const;

 private:
  /// Load of a job that has ended, which vectors made until a moment later still have in them.
  struct PastLoad {
    TimePoint from;
    TimePoint until;
    double threads;
  };
  /// What a thread of ours got of a CPU there.
  struct Share {
    TimePoint when;
    std::uint64_t sequence;  ///< of the vector that tells it
    double of_cpu;
    bool falls_short;  ///< the node has said that it gets less than its CPUs promise
  };
  /// What our jobs can have contributed to a vector.
  struct Ours {
    double least = 0;
    double most = 0;
    double bodies = 0;  ///< as in NodeVector::guests
  };
  struct Node {
    std::uint64_t incarnation = 0;
    std::uint64_t sequence = 0;
    bool known = false;
    ThreadCount owner, guests;
    std::deque<Share> shares;
    double own = 0;             ///< threads of our jobs that are there, or will be
    double unlisted_tasks = 0;  ///< that have started since the last list
    std::optional<TimePoint> last_task;
    TimePoint made;  ///< the last vector
    MemoryTrend memory;
    std::deque<PastLoad> past;
    Promise promise;
  };
  struct Known {
    std::string where;
    Demand demand;
    TimePoint arrived;
    bool counted = false;      ///< in `own`: it is not, while a place elsewhere is reserved for it
    double busy = 0;           ///< threads that always ran when it came there, or the most at home
    double measured = 0;       ///< the threads that its CPU time tells of, not rounded
    double most_threads = 0;   ///< that a vector may have found running, if it has several
    bool is_new_away = false;  ///< what serving it takes has not been measured yet
    bool is_task = false;
    bool is_placed = false;  ///< at its start, and it may still be moved
    std::string job{};
    bool by_user = false;  ///< it was moved there by somebody else than us
    int doubts = 0;        ///< times in a row that its CPU time did not fit to its threads
  };
  struct Order {
    std::string from;
    std::string target;
    Demand demand;
  };

  void take_share(TimePoint now, const KnownNode& known);
  std::unordered_map<std::string, Ours> ours_in_vectors(const std::vector<const KnownNode*>& fresh);
  void take_threads(const NodeVector& vector, const Ours& ours, Node& node) const;
  void take_serving(const std::vector<JobFigures>& jobs);
  void take_jobs(TimePoint now, const std::vector<JobFigures>& jobs);
  /// The threads that each job's CPU time tells of, in the order of `jobs`.
  std::vector<double> measure(TimePoint now, const std::vector<JobFigures>& jobs) const;
  void estimate(TimePoint now, const JobFigures& job, Known& known);
  bool is_settling(TimePoint now, const JobFigures& job, const Known& known) const;
  void count_siblings_alike(TimePoint now, const std::vector<JobFigures>& jobs);
  double threads_of(TimePoint now, const JobFigures& job) const;
  void check_promises(TimePoint now, const std::vector<JobFigures>& jobs);
  void take_reservations(TimePoint now, const std::vector<JobFigures>& jobs);
  void add_reservations(const NodeVector& vector, const Node& node,
                        const JobReservations::Totals& ours, Place& place) const;
  void forget(TimePoint now, pid_t pid);
  /// The job is no longer where `known` says.
  void left(TimePoint now, const Known& known);
  void note_memory(TimePoint now, const std::string& node, double bytes);

  std::string home_;
  const PlacementSettings& settings_;
  double serving_ = 0;      ///< as in Place
  double serving_now_ = 0;  ///< the same in the last period alone, without jobs at home
  TimePoint checked_;       ///< last, whether nodes keep their promises
  std::unordered_map<std::string, Node> nodes_;
  std::unordered_map<pid_t, Known> jobs_;
  std::unordered_map<pid_t, Order> orders_;
  Reservations reservations_;
  JobReservations job_reservations_{home_};
};

}  // namespace drover
