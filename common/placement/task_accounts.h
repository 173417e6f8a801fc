// What has become of a program's earlier tasks, to tell whether the next one is worth trying.
//
// Each command and program has an account in its record. A commit earns a share of the CPU time
// that it has saved home, less what a task costs; a discard loses what it has used. One in debt
// stays at home, where each run repays kRiskedShare of its time.
//
// A task shows nothing until it ends, and starts again if it reaches its limit. How long its kind
// has taken says little, since a sweep differs from its pilot run only in digits. So a command is
// on probation until those very arguments have been seen to end in time. What probations lose has
// an account of its own, which holds back only commands that are on probation.
#pragma once

#include <chrono>

#include "common/placement/program_records.h"

namespace drover {

/// What a task asks of a node and its link.
struct TaskDemand {
  double seconds = 0;              ///< of CPU time in all; 0 if that is not known
  double link_bytes = 0;           ///< for each CPU second
  std::uint64_t memory_bytes = 0;  ///< 0 if that is not known
};

class TaskAccounts {
 public:
  using Seconds = std::chrono::duration<double>;
  /// A program with more CPU time is better off as a process, which can move and shows its
  /// progress.
  static constexpr Seconds kLongest{60};
  /// The limit of a command that has not been seen to end, so that long programs lose little.
  static constexpr Seconds kProbation{2};
  /// A move hardly pays for less CPU time than this.
  static constexpr Seconds kBrief{0.15};
  /// What a task that does nothing takes.
  static constexpr Seconds kCostOfTask{0.02};

  /// How a task has ended, as far as that tells of its program.
  enum class End : std::uint8_t {
    kCommitted,
    kFailed,    ///< it is run again to compare the status, which happens once in a job
    kConflict,  ///< the next attempt may well pass
    kLink,      ///< it has waited for the link
    kTooLong,
    kNested,
    kIdle,
    kUnfit,  ///< it does something else that a task cannot do
  };
  struct Run {
    End end = End::kCommitted;
    Seconds used{0};
    Seconds elapsed{0};
    double bytes = 0;              ///< of the user's files, both ways
    double link_bytes = 0;         ///< the same as they have crossed the link
    std::uint64_t peak_bytes = 0;  ///< 0 if that is not known
  };

  /// `records` outlive this.
  explicit TaskAccounts(ProgramRecords& records) : records_(records) {}

  bool is_worth_trying(const ProgramKey& key) const;
  /// It has lately turned out to be a parent of tasks.
  bool is_nested(const ProgramKey& key) const { return find(key).is_nested(); }
  /// Some of this very command have run to their ends as tasks, and all were brief.
  bool is_brief(const ProgramKey& key) const;
  Seconds cpu_limit(const ProgramKey& key) const;
  TaskDemand demand(const ProgramKey& key) const;

  void add_task(const ProgramKey& key, const Run& run);
  /// One that was no task, or was discarded, has ended.
  void add_ordinary_run(const ProgramKey& key, Seconds elapsed);

 private:
  using Account = local::ProgramRecord::AsTask;

  const Account& find(const ProgramKey& key) const;
  /// The longest run of that very command; 0 if none is known.
  Seconds longest_run(const ProgramKey& key) const;
  void note_run(const ProgramKey& key, Seconds time);

  ProgramRecords& records_;
};

}  // namespace drover
