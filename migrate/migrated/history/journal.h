// What migrated tells of its doings afterwards: the history of moves and jobs, and its metrics.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/metrics.h"
#include "migrate/migrated/history/move_history.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/move_reason.h"
#include "migrate/order.pb.h"

namespace drover {

/// What migrated has at /metrics.
std::vector<MetricSpec> migrated_metrics();

class Journal {
 public:
  /// Metrics that cannot be served are no error: the log says so.
  static Result<std::unique_ptr<Journal>> open(EventLoop& loop, const DaemonSettings& settings);

  /// A move that was ordered has ended; `job` is where it is now.
  void ended(const Job& job, const std::string& target, const MoveReason& reason,
             const Result<local::Migrated>& outcome);
  /// One that nobody waits for has: the process came home for a call, say.
  void ended(const Job& job, const order::MoveEnded& event);

  /// Its process has survived the loss of its node.
  void recovered(const Job& job, const order::Recovered& event);
  /// Its process is lost.
  void lost(const Job& job);

  /// The job itself has ended.
  void ended(const Job& job);

  /// An attempt at a checkpoint has.
  void ended(const local::Checkpointed& checkpoint);
  /// A job was restarted from one.
  void restarted();

  /// A task has ended.
  void ended(const local::TaskRun& task);
  void count_tasks(std::size_t running);

  /// Takes the numbers of now: `jobs` are those that run and those that ended lately.
  void count(const std::vector<std::shared_ptr<Job>>& jobs, std::size_t guests);

  /// How often `count` is to be called.
  static constexpr std::chrono::seconds kPeriod{2};

  MoveHistory& history() { return *history_; }

 private:
  Journal(std::string node, std::unique_ptr<MoveHistory> history);
  void keep(local::Move move, const Job& job, MoveCause cause);
  void add_to_history(local::Move move, const Job& job);
  void count_protection(const std::vector<std::shared_ptr<Job>>& jobs);

  std::string node_;
  std::unique_ptr<MoveHistory> history_;
  Metrics metrics_;
  std::unique_ptr<MetricsServer> server_;
  std::map<std::string, std::uint64_t> calls_;      // by job, as last counted
  std::map<std::string, std::uint64_t> snapshots_;  // likewise
};

}  // namespace drover
