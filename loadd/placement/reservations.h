// Places that are kept for processes which are about to start, and so are in no list of jobs yet.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/placement/job_watch.h"

namespace drover {

class Reservations {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  struct Reservation {
    TimePoint when;
    pid_t pid;  ///< 0: any new job that appears on its node is taken for it
  };
  enum class Claim { kNone, kTaken, kAwaited };

  void add(const std::string& node, const Reservation& reservation);
  /// Ends the reservation that the job has fulfilled. kAwaited: it has not come to its node yet.
  Claim claim(TimePoint now, const JobFigures& job, bool has_come);
  /// The node that is kept for this process, or null.
  const std::string* node_of(pid_t pid) const;
  /// Removes the reservation of this process, if it has one.
  std::optional<Reservation> cancel(pid_t pid);
  void expire(TimePoint now);
  std::span<const Reservation> on(const std::string& node) const;

 private:
  std::unordered_map<std::string, std::vector<Reservation>> by_node_;
  std::unordered_map<pid_t, std::string> nodes_;  // of those that have a pid
};

}  // namespace drover
