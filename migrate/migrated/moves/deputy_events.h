// Keeps the jobs' records in step with what their deputies say, and finds out what has become of a
// process whose deputy has gone without a word.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/moves/recalls.h"
#include "migrate/migrated/moves/recoveries.h"
#include "migrate/migrated/moves/returns.h"

namespace drover {

class DeputyEvents {
 public:
  struct Hooks {
    /// What waited for that may be done.
    std::function<void(const JobPtr&)> deputy_gone;
    /// A process of a job with --on-loss=restart is lost.
    std::function<void(const Job&)> end_job;
    /// Its deputy is about to stop it, for a move from home.
    std::function<void(const Job&)> stops_process = [](const Job&) {};
    /// It stands still from now until that move has ended.
    std::function<void(const Job&)> pause_begins = [](const Job&) {};
    /// An attempt to move it has failed. The move may yet be repeated.
    std::function<void(const Job&)> has_let_go = [](const Job&) {};
  };

  DeputyEvents(NodeContext& context, JobRegistry& jobs, Journal& journal, Deputies& deputies,
               Moves& moves, Returns& returns, Recalls& recalls, Recoveries& recoveries,
               Hooks hooks);

  /// Takes up a job of the life before: finds its deputy, which says how things stand, or what
  /// has become of its process.
  void resume(const JobPtr& job);

 private:
  void deputy_says(const std::string& id, const order::DeputyEvent& event);
  void moved(const JobPtr& job, const order::MoveEnded& event);
  void not_moved(const JobPtr& job, const order::MoveEnded& event);
  void recovered(const JobPtr& job, const order::Recovered& event);
  void check_trust_in_place(const JobPtr& job);
  void standing(const JobPtr& job, const order::Standing& standing);
  void fell_silent(const JobPtr& job, const order::Silence& silence);
  void deputy_gone(const std::string& id, std::optional<int> wait_status, JobStderr job_stderr);
  void deputy_died(const JobPtr& job, const std::string& how, const JobStderr& job_stderr);
  void deputy_was_missed(const JobPtr& job);
  void at_home(const JobPtr& job);
  void note_loss(Job& job) const;

  NodeContext& context_;
  JobRegistry& jobs_;
  Journal& journal_;
  Deputies& deputies_;
  Moves& moves_;
  Returns& returns_;
  Recalls& recalls_;
  Recoveries& recoveries_;
  Hooks hooks_;
  std::map<std::string, EventLoop::Hold> inquests_;  // into deputies that died, by job
};

}  // namespace drover
