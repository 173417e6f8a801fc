// What has become of earlier tasks, to tell whether the next one is worth trying.
//
// Each kind has an account in seconds. A commit earns a share of the CPU time that it has saved
// home, less what a task costs; a discard loses what it has used. A kind in debt stays at home,
// where each run repays a small share of its time: so that is all that trials can waste in the long
// run.
#pragma once

#include <chrono>
#include <map>
#include <optional>

#include "migrate/tasks/task.h"

namespace drover::tasks {

struct TaskKind {
  /// `arguments`: as in Start.
  static TaskKind of(uid_t uid, const std::string& parent, const std::string& program,
                     std::string_view arguments);

  std::uint64_t program = 0;  ///< with its user and parent; it stands in for a command that is new
  std::uint64_t command = 0;  ///< with its first words as well, since most are called sh
};

class TaskKinds {
 public:
  using Seconds = std::chrono::duration<double>;
  static constexpr std::size_t kMostKinds = 50'000;
  /// Of CPU time. A longer program is better off as a process that can move, and shows its
  /// progress.
  static constexpr Seconds kLongest{60};
  /// For a kind of which none has been seen to end, so that long programs lose little. The limit
  /// grows with the longest that has.
  static constexpr Seconds kProbation{2};
  /// Of CPU time. A move hardly pays for less.
  static constexpr Seconds kBrief{0.15};

  bool is_worth_trying(const TaskKind& kind) const;
  /// It has lately turned out to be a parent of tasks.
  bool is_nested(const TaskKind& kind) const { return find(kind).is_nested; }
  /// Some of this very command have run to their ends as tasks, and all were brief.
  bool is_brief(const TaskKind& kind) const;
  /// The recipes of a build are expected to be short.
  Seconds cpu_limit(const TaskKind& kind, bool is_recipe) const;

  /// `recurs`: an earlier attempt of its process was discarded for the same reason.
  void add_task(const TaskKind& kind, const wire::Outcome& outcome, Seconds elapsed,
                bool recurs = false);
  /// One that was no task, or was discarded, has ended.
  void add_ordinary_run(const TaskKind& kind, Seconds elapsed);

 private:
  struct Account {
    Seconds balance{0.1};
    Seconds longest{0};
    std::optional<bool> is_brief;
    bool is_long = false;  // one has reached its limit, and none has ended in time since
    bool is_nested = false;
  };

  Account find(const TaskKind& kind) const;
  std::array<Account*, 2> accounts(const TaskKind& kind);

  std::map<std::uint64_t, Account> accounts_;
};

}  // namespace drover::tasks
