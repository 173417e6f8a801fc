// The CPUs and memory that this node's jobs have reserved (mosrun -c and -m), and where.
//
// As with Slurm's --mem, a reservation is for all processes of a job on one node. A job holds it on
// each other node that has one of its processes. It holds it at home if it has none elsewhere, or
// works at home too. A command such as `a && b` has nothing away for a moment, so the last node is
// kept for kGrace.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/node_vector.h"

namespace drover {

class JobReservations {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::seconds kGrace{5};

  struct Process {
    pid_t job = 0;  ///< the process that mosrun became
    Resources reserved;
    std::string node;  ///< where it is, or is about to be
    Resources used;
    bool is_task = false;
    bool is_new = false;  ///< it may be about to leave home
  };
  /// Of all jobs on one node.
  struct Totals {
    Resources reserved;
    Resources unused;
    double unused_bytes_of_tasks = 0;
  };

  explicit JobReservations(std::string home) : home_(std::move(home)) {}

  /// The job is about to start on `node`, or one of its processes is about to move there.
  void grant(TimePoint now, pid_t job, const std::string& node, const Resources& reserved);
  /// Takes all processes of the jobs that have reservations. `measured` tells when a node's free
  /// memory was last measured: what a job has taken since then still counts as unused.
  void update(TimePoint now, const std::vector<Process>& processes,
              const std::function<TimePoint(const std::string&)>& measured);
  void release(TimePoint now, pid_t job);

  std::unordered_map<std::string, Totals> totals() const;
  /// What was reserved there in the seconds before `time`, and is no more.
  Resources released_since(const std::string& node, TimePoint time) const;
  /// Nothing unless the job holds a reservation there.
  std::optional<double> unused_bytes(pid_t job, const std::string& node) const;
  /// Whether a job that had its reservation elsewhere now needs it at home.
  bool has_displaced_job() const;

 private:
  struct Holding {
    TimePoint seen;
    double threads = 1;
    std::deque<std::pair<TimePoint, double>> bytes{};  // oldest first
    bool is_of_task = false;

    Resources unused(const Resources& reserved) const;
  };
  struct Job {
    Resources reserved;
    std::map<std::string, Holding> nodes;
    bool is_listed = false;
    bool was_away = false;
  };
  struct Use {
    Resources used;
    bool has_task = false;
    bool has_lasting_work = false;
  };
  struct Released {
    TimePoint when;
    Resources reserved;
  };

  void follow(TimePoint now, Job& job, const std::map<std::string, Use>& uses);

  std::string home_;
  std::map<pid_t, Job> jobs_;
  std::unordered_map<std::string, std::deque<Released>> released_;  // by node
};

}  // namespace drover
