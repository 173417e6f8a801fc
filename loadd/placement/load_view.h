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
#include "loadd/placement/job_watch.h"

namespace drover {

/// Keeps the loads of all nodes in two parts: that of this node's own jobs, of which it knows where
/// they are at any moment, and that of everything else, which the nodes' vectors tell. A vector
/// that was made while own jobs came or went says nothing sure about the rest: the last sure one
/// stands, unless home's leaves no room for it.
class LoadView {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  explicit LoadView(std::string home) : home_(std::move(home)) {}

  /// Takes new vectors and the jobs as they are now.
  void update(TimePoint now, const std::vector<KnownNode>& nodes,
              const std::vector<JobFigures>& jobs);
  /// The same of jobs whose CPU time has not been measured again.
  void glance(TimePoint now, const std::vector<KnownNode>& nodes,
              const std::vector<JobFigures>& jobs);
  /// Takes new vectors only.
  void update(TimePoint now, const std::vector<KnownNode>& nodes);

  /// A process at home has begun to compute, between two lists of jobs.
  void started(TimePoint now, const JobFigures& job);
  /// A job has been ordered to `target`: it counts as being there.
  void ordered(TimePoint now, const JobFigures& job, const std::string& target);
  /// The move has ended: the job is there, or still where it was.
  void ended(TimePoint now, pid_t pid, bool moved);
  /// A process is about to start there. Counts until it appears there, or for some seconds.
  /// Without a `pid`, any new job that appears there is taken for it.
  void reserve(TimePoint now, const std::string& node, std::uint64_t memory, pid_t pid);
  /// A process has ended: its place is free from now on, not only from the next list of jobs.
  void release(TimePoint now, pid_t pid);
  /// The same for all that count as load, and do not exist.
  void release_ended(TimePoint now, const std::function<bool(pid_t)>& exists);

  /// What the job asks of a node. Threads are whole if it used all the time that it could get.
  Demand demand(const JobFigures& job) const;

  /// Where the job is or, if it is on its way by our order, will be.
  const std::string& place_of(const JobFigures& job) const;

  /// Whether somebody else than us has moved the job to the node where it is, within `seconds`.
  bool placed_by_user(TimePoint now, const JobFigures& job, double seconds) const;

  /// Threads at home that are no job's, as far as the lists tell.
  double others_at_home() const;
  /// Threads of our jobs on other nodes.
  double threads_away() const;

  /// Everything but why_not, in the order of `nodes`.
  std::vector<Place> places(const std::vector<KnownNode>& nodes) const;

 private:
  /// Memory that came (or went, if negative) and that a vector made before does not show.
  struct Arrival {
    TimePoint when;
    double bytes;
  };
  struct Reservation {
    TimePoint when;
    double bytes;
    pid_t pid;
  };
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
  };
  struct Node {
    std::uint64_t incarnation = 0;
    std::uint64_t sequence = 0;
    bool known = false;     ///< the next five are
    double owner = 0;       ///< threads of its own work but our jobs
    double guests = 0;      ///< threads of guests but our jobs
    double said = 0;        ///< of these two, that which is not our jobs' kind, in the last vector
    double rest = 0;        ///< the other one in the last vector
    double least_rest = 0;  ///< and in those since a sure one
    std::deque<Share> shares;
    double own = 0;                    ///< threads of our jobs that are there, or will be
    double present = 0;                ///< threads of our jobs that are there
    TimePoint made;                    ///< the last vector
    TimePoint sure;                    ///< when the last vector was made that told the rest apart
    std::optional<TimePoint> changed;  ///< when one of ours last came or went
    double free = 0;                   ///< bytes, as last said
    double filling = 0;                ///< bytes a second by which they become fewer
    std::deque<Arrival> arrivals;
    std::vector<Reservation> reservations;
    std::deque<PastLoad> past;
    std::optional<double> shown;  ///< CPUs that our jobs got there when they got less than promised
    int broken = 0;               ///< times in a row that they did
  };
  struct Known {
    std::string where;
    Demand demand;
    TimePoint arrived;
    bool counted = false;  ///< in `own`: it is not, while a place elsewhere is reserved for it
    double busy = 0;       ///< threads that always ran when it came there, or the most at home
    bool by_user = false;  ///< it was moved there by somebody else than us
    int doubts = 0;        ///< times in a row that its CPU time did not fit to its threads
  };
  struct Order {
    std::string from;
    std::string target;
    Demand demand;
  };

  void take_share(TimePoint now, const KnownNode& known);
  bool under_way(const std::string& node) const;
  /// Load of the kind that our jobs are there, but not theirs: own work at home, guests elsewhere.
  double& beside_ours(const std::string& name, Node& node) const;
  void take_vector(TimePoint now, const KnownNode& known, Node& node) const;
  void take_threads(TimePoint made, const NodeVector& vector, Node& node) const;
  double unseen_at_home(TimePoint made) const;
  static double past_load(TimePoint made, Node& node);
  static void take_memory(TimePoint made, const Load& load, Node& node);
  void take_jobs(TimePoint now, const std::vector<JobFigures>& jobs);
  /// `awaited`: it has a reservation of its own, and has not come there yet.
  struct Claim {
    bool taken = false;
    bool awaited = false;
  };
  Claim claim_reservation(TimePoint now, const JobFigures& job, bool has_come);
  /// Removes the reservation of this process, if it has one.
  std::optional<Reservation> cancel_reservation(pid_t pid);
  void estimate(TimePoint now, const JobFigures& job, Known& known);
  double threads_of(TimePoint now, const JobFigures& job) const;
  void check_promises(TimePoint now, const std::vector<JobFigures>& jobs);
  void changed(TimePoint now, const std::string& node, double bytes);

  std::string home_;
  TimePoint checked_;  ///< last, whether nodes keep their promises
  std::unordered_map<std::string, Node> nodes_;
  std::unordered_map<pid_t, Known> jobs_;
  std::unordered_map<pid_t, Order> orders_;
  std::unordered_map<pid_t, std::string> reserved_;  ///< nodes, of reservations that have a pid
};

}  // namespace drover
