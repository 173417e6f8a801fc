#include "migrate/migrated/jobs/task_tally.h"

#include <algorithm>
#include <vector>

#include "common/foreign_words.h"

namespace drover {

void TaskTally::add(const local::TaskRun& task, const std::string& command) {
  constexpr std::size_t kMostCommandBytes = 60;
  empty_ = false;
  if (task.state() == local::TaskRun::RUNNING) return totals_.set_running(totals_.running() + 1);
  if (totals_.running() > 0) totals_.set_running(totals_.running() - 1);
  if (task.state() == local::TaskRun::COMMITTED) {
    totals_.set_committed(totals_.committed() + 1);
    (*totals_.mutable_cpu_ns())[task.node()] += task.cpu_ns();
    return;
  }
  const std::string name = plain_words(command, kMostCommandBytes);
  if (task.state() == local::TaskRun::FAILED) {
    totals_.mutable_failed()->set_count(totals_.failed().count() + 1);
    totals_.mutable_failed()->set_last(name + ": " + task.why());
    return;
  }
  totals_.set_discarded(totals_.discarded() + 1);
  totals_.set_discarded_cpu_ns(totals_.discarded_cpu_ns() + task.cpu_ns());
  if (by_cause_.size() >= kMostCauses && !by_cause_.contains(task.cause())) return;
  local::JobReport::Discards& discards = by_cause_[task.cause()];
  discards.set_cause(task.cause());
  discards.set_count(discards.count() + 1);
  discards.set_command(name);
  discards.set_why(task.why());
}

void TaskTally::add_unsteady(const std::string& words) {
  totals_.mutable_unsteady()->set_count(totals_.unsteady().count() + 1);
  totals_.mutable_unsteady()->set_last(words);
}

local::JobReport::Tasks TaskTally::describe() const {
  std::vector<const local::JobReport::Discards*> causes;
  causes.reserve(by_cause_.size());
  for (const auto& [cause, discards] : by_cause_) causes.push_back(&discards);
  std::ranges::stable_sort(causes, std::greater(), &local::JobReport::Discards::count);
  causes.resize(std::min(causes.size(), kReportedCauses));
  local::JobReport::Tasks all = totals_;
  for (const auto* discards : causes) *all.add_discards() = *discards;
  return all;
}

}  // namespace drover
