// How long a job would have taken for the same work at home alone.
//
// Time in which all of it was at home counts as it is. For the rest there are two bounds. The least
// is what home's CPUs need for the work. The most adds the time in which the job left the CPUs
// within its reach idle: it may have waited for its input, as it would at home, or for a move, a
// forwarded call, a busy node or a recovery. Nothing tells these apart, so there is an estimate
// only where the difference is small.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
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
  };

  explicit AloneEstimate(Clock::time_point began) : window_began_(began), last_away_(began) {}

  void add(const std::string& node, pid_t pid, const Work& work);
  /// Since the last `advance`, a process has been away, moving or paused.
  void note_absence() { was_away_ = is_away_ = true; }
  /// All work until `now` has been added. `home_cpus`: that the job could use there.
  void advance(Clock::time_point now, double home_cpus);

  bool has_been_away() const { return was_away_ || away_s_ > 0; }
  /// Of a job that has taken `elapsed_s` until `end`. Within 15 % of both bounds, or nothing.
  std::optional<double> seconds(double elapsed_s, Clock::time_point end) const;

 private:
  void close_window(Clock::time_point now);

  Clock::time_point window_began_, last_away_;
  std::map<std::string, std::map<pid_t, Work>> window_;
  bool was_away_ = false;  // in this window
  bool is_away_ = false;
  double home_cpus_ = 1;
  // Of the closed windows with an absence:
  double away_s_ = 0, least_s_ = 0, work_s_ = 0, idle_s_ = 0;
};

}  // namespace drover
