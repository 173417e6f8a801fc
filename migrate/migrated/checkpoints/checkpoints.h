// Takes checkpoints when they are due or asked for. A job's processes come home, a checkpointer
// dumps them (migrate/checkpoint/dump/dump.h), and they go back to where they were.
#pragma once

#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "migrate/checkpoint/checkpointer.pb.h"
#include "migrate/checkpoint/criu/criu_program.h"
#include "migrate/migrated/checkpoints/checkpointed_jobs.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/exit_statuses.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/node/settings.h"

namespace drover {

class Checkpoints {
 public:
  using Done = std::function<void(Result<local::Checkpointed>)>;

  /// All five outlive this.
  Checkpoints(const NodeContext& context, CheckpointedJobs& checkpointed, JobRegistry& jobs,
              Moves& moves, Journal& journal);
  Checkpoints(const Checkpoints&) = delete;
  Checkpoints& operator=(const Checkpoints&) = delete;

  /// The path of CRIU, or what to install.
  Result<std::string> criu() { return criu_.find(); }
  /// Takes one that begins after now. With `stop` the job is killed when it is on disk.
  void take(const CheckpointedPtr& job, bool stop, Done done);
  /// To be called when a job has been added.
  void look();
  /// Whether the process must not leave home now.
  bool wants_home(const Job& process) const;

  /// One job at a time is at home for its checkpoint, so that home needs room for one only. A job
  /// whose disk or homecoming hangs holds up the others for no longer than this.
  static constexpr std::chrono::minutes kLongestTurn{5};
  /// The first is due so soon, whatever the interval: a job that can have none learns that within a
  /// minute, while its user is still there.
  static constexpr std::chrono::milliseconds kLatestFirst = std::chrono::seconds(45);
  /// After a failure. It doubles with each further one, up to the job's interval.
  static constexpr std::chrono::minutes kFirstRetry{1};
  static constexpr std::size_t kMostAsked = 100;

 private:
  enum class Phase { kQueued, kComingHome, kDumping, kWriting };
  struct Round {
    CheckpointedPtr job;
    Phase phase = Phase::kQueued;
    bool stop = false;
    std::vector<Done> askers{};  // none: it was due
    std::string command{};
    EventLoop::Clock::time_point began{};
    bool node_stayed = false;                   // its policy, when the round began
    std::map<JobPtr, std::string> came_from{};  // nodes
    std::optional<Error> not_home{};
    std::optional<LocalSocket> checkpointer{};
    EventLoop::Hold watch{};  // before the socket goes
  };
  using RoundPtr = std::shared_ptr<Round>;

  void queue_due();
  void begin_next();
  bool is_starting(const CheckpointedJob& job) const;
  Status begin(Round& round);
  Result<bool> call_home(const RoundPtr& round);
  Status check_memory(const CheckpointedJob& job);
  Status check_one_tree(const CheckpointedJob& job);
  Status start_checkpointer(const RoundPtr& round);
  void hear_checkpointer(const RoundPtr& round);
  void send_back(Round& round);
  void finish(const RoundPtr& round, const Result<checkpoint::Report>& report);
  void note_outcome(const Round& round, const local::Checkpointed& outcome,
                    std::optional<ErrorKind> failure);
  void mark_stopped(const Round& round, bool stopped) const;
  std::vector<JobPtr> records_of(const CheckpointedJob& job);

  const NodeContext& context_;
  CheckpointedJobs& checkpointed_;
  JobRegistry& jobs_;
  Moves& moves_;
  Journal& journal_;
  checkpoint::CriuProgram criu_;
  ExitStatuses exits_{context_.loop};
  std::list<RoundPtr> rounds_;           // in the order in which they were asked for
  std::map<std::string, int> failures_;  // in a row, by job
  EventLoop::Hold timer_;
};

}  // namespace drover
