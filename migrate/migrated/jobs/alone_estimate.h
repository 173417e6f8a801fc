// How long a job would have taken for the same work at home alone.
//
// Time in which all of it was at home counts as it is. For the rest there are two bounds. The least
// is what home's CPUs need for the work. The most adds the time in which the job left the CPUs
// within its reach idle, beyond what its moves, its forwarded calls and a full link explain: it may
// have waited for its input, as it would at home, or for a busy node or a recovery. Nothing tells
// these apart, so there is an estimate only where the difference is small.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

namespace drover {

class AloneEstimate {
 public:
  using Clock = std::chrono::steady_clock;
  /// Of one process on one node.
  struct Work {
    double cpu_s = 0;
    double threads = 1;
    double speed = 1;  ///< of that node's CPUs; home's have 1
    double node_cpus = 1;
    double overhead_s = 0;  ///< of `cpu_s`, at most: what it would not have used at home
    double least_overhead_s = 0;
    double waited_s = 0;  ///< for its calls, at least: the sum over its threads
  };

  struct Bounds {
    double least_s = 0;
    double most_s = 0;

    /// Within 15 % of both, or nothing.
    std::optional<double> estimate_s() const;
  };

  explicit AloneEstimate(Clock::time_point began) : windows_{{began}}, last_away_(began) {}

  void add(const std::string& node, pid_t pid, const Work& work);
  /// Since the last `advance`, a process has been away, moving or paused.
  void note_absence() { windows_.back().was_away = is_away_ = true; }
  /// A process has waited for Drover for up to so long.
  void add_wait(double seconds) { windows_.back().waited_s += seconds; }
  void begin_task(pid_t pid, Clock::time_point now);
  /// A task tells its work only at its end. That is taken to be spread evenly over its time.
  void end_task(pid_t pid, const std::string& node, const Work& work, Clock::time_point now);
  /// All other work until `now` has been added. `home_cpus`: that the job could use there.
  void advance(Clock::time_point now, double home_cpus);

  bool has_been_away() const;
  /// Of a job that has taken `elapsed_s` until `end`. Nothing if it was still away after that.
  std::optional<Bounds> bounds(double elapsed_s, Clock::time_point end) const;

 private:
  struct Window {
    Clock::time_point began;
    std::map<std::string, std::map<pid_t, Work>> work{};
    bool was_away = false;
    double task_s = 0;  // the sum of the times for which tasks ran in it
    double waited_s = 0;

    void add(const std::string& node, pid_t pid, const Work& more);
  };
  /// Tasks that follow each other count as one process, whose ID is that of their lane.
  struct Task {
    Clock::time_point began;
    pid_t lane = 0;
  };

  void close_first_window(Clock::time_point end);

  /// The last one is the present one. Earlier ones are kept while a task of their time runs.
  std::deque<Window> windows_;
  std::map<pid_t, Task> tasks_;
  std::set<pid_t> free_lanes_;
  Clock::time_point last_away_;
  bool is_away_ = false;
  double home_cpus_ = 1;
  // These are sums over the closed windows that had an absence.
  double away_s_ = 0, least_s_ = 0, work_s_ = 0, idle_s_ = 0;
};

}  // namespace drover
