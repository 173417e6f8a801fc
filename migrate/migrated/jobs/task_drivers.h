// Finds the program of a job whose children would gain from being tasks, for its report. Whether
// they may be is for its user to say (docs/tasks.md, "Which programs become tasks").
#pragma once

#include <map>
#include <string>

#include "migrate/migrated/jobs/lineage.h"

namespace drover {

class TaskDrivers {
 public:
  /// Briefer programs stay at home as tasks do, and longer ones are as well off when they are
  /// moved.
  static constexpr std::chrono::milliseconds kBriefest{50}, kLongest{60'000};
  static constexpr int kLeastChildren = 8;

  /// Of the job, parents before their children.
  void add(const Lineage::Member& member);
  /// The name of one that has run many programs, more at a time than home has `cpus`; or empty.
  std::string busiest(double cpus) const;

 private:
  struct Parent {
    std::string command;
    int children = 0;
    std::int64_t first_ns = INT64_MAX, last_ns = 0, sum_ns = 0;  // of their lives
  };

  std::map<pid_t, Parent> parents_;
};

}  // namespace drover
