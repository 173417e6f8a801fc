// What has become of a job's tasks, for its report.
#pragma once

#include <cstddef>
#include <map>
#include <string>

#include "common/local/local.pb.h"
#include "common/reason.h"

namespace drover {

class TaskTally {
 public:
  /// A task of the program `command` has started or ended.
  void add(const local::TaskRun& task, const std::string& command);
  /// A task has failed, and its second run has ended otherwise.
  void add_unsteady(const std::string& words);
  /// The latest reason counts.
  void note_why_none(const Why& why) { why_none_ = why; }
  const Why& why_none() const { return why_none_; }
  bool empty() const { return empty_; }
  bool any_runs() const { return totals_.running() > 0; }
  local::JobReport::Tasks describe() const;

  /// Reasons name files, so discards are counted by their causes. There are fewer than this.
  static constexpr std::size_t kMostCauses = 32;
  static constexpr std::size_t kReportedCauses = 5;

 private:
  bool empty_ = true;
  Why why_none_;
  local::JobReport::Tasks totals_;
  std::map<std::string, local::JobReport::Discards> by_cause_;
};

}  // namespace drover
