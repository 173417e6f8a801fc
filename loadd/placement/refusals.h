// Moves that were refused, and for how long they are not tried again.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <set>
#include <string>
#include <unordered_set>
#include <utility>

#include "common/reason.h"

namespace drover {

/// A refusal may be the job's fault (it cannot leave at all), the node's (its CPU lacks something),
/// or both's (it has too many guests of that user). Who has refused whom tells which:
/// - a job that was refused by a node is not sent there for a while, twice as long each time;
/// - one that two nodes in a row have refused is not sent anywhere for that time;
/// - a node that has itself refused two jobs of a user in a row gets none of that user's.
class Refusals {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  void refused(TimePoint now, pid_t pid, uid_t uid, const std::string& node, const Error& why,
               double rest_seconds);
  void accepted(pid_t pid, uid_t uid, const std::string& node);
  /// Forgets the jobs that have ended: their pids may be others' soon.
  void keep(const std::unordered_set<pid_t>& jobs);
  void forget(pid_t pid) { jobs_.erase(pid); }

  /// Why the job is not sent there now; empty if it may be.
  Why why_not(TimePoint now, pid_t pid, uid_t uid, const std::string& node) const;
  /// The same of its home: what other nodes have refused says nothing about that.
  Why why_not_home(TimePoint now, pid_t pid, const std::string& home) const;

 private:
  struct Rest {
    TimePoint until;
    int times = 0;
    Why why;
  };
  struct Job {
    std::map<std::string, Rest> nodes;
    Rest all;
  };
  struct Node {
    std::set<pid_t> jobs;  ///< refused since it last took one
    Rest rest;
  };

  static Why why_resting(TimePoint now, const Rest& rest);
  static void prolong(Rest& rest, TimePoint now, const Why& why, double rest_seconds);

  std::map<pid_t, Job> jobs_;
  std::map<std::pair<std::string, uid_t>, Node> nodes_;
};

}  // namespace drover
