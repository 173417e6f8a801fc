// What stays on other nodes have gained, and whether another one may be risked
// (docs/internals/placement.md, "The record of a program"). Estimates choose the moves; these
// accounts bound what a wrong estimate can cost.
//
// A stay lasts from the order to leave home until the process is back or has ended, or the move has
// failed. It earns the work that is done away, and pays all CPU time that home spends on it. All
// amounts are seconds of home's CPU.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>

#include "common/local/local.pb.h"
#include "common/placement/program_records.h"
#include "common/result.h"
#include "loadd/placement/job_watch.h"

namespace drover {

class StayAccounts {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// A process may lose so much before it is in debt, which is a small move and its way back.
  static constexpr double kAllowance = 0.2;
  /// One program may be given very different work, so a new job inherits a debt of a second at
  /// most, and that halves in this time.
  static constexpr std::chrono::minutes kHalfLife{10};

  /// `records` outlive this.
  explicit StayAccounts(ProgramRecords& records) : records_(records) {}

  /// The speed of that node's CPUs, in those of home.
  void set_speed(const std::string& node, double speed) { speeds_[node] = speed; }
  /// Takes migrated's list: a process that is not in it has ended.
  void update(TimePoint now, const local::JobList& list);
  /// Takes one process between two lists.
  void update(TimePoint now, const local::Job& job);

  /// The process is ordered to leave home.
  void begin(pid_t pid);
  void arrived(pid_t pid, const local::Migrated& move);
  void failed(pid_t pid, const Error& why);

  /// Says whether it is in debt, and whether its stay loses.
  void complete(JobFigures& job) const;
  /// For a CPU second, as its siblings have made them away.
  PerCpuSecond expected_round_trips(pid_t pid) const;

 private:
  /// The siblings of one program in one job share an account.
  struct Account {
    std::uint64_t program = 0;
    double balance = kAllowance;  ///< of the stays that have ended
    double pending = 0;           ///< what the others have gained so far
    double round_trips = 0;
    double work = 0;  ///< in which those were made, and the credit by which they fade
    std::set<std::string> supplied{};  ///< nodes that have been sent its files
    Why obstacle{};                    ///< why the last move has failed
    /// What stays have lost while their processes were starting. It is waived, once, when one has
    /// used `started_after`: imports and set-up say nothing of the work that follows.
    double lost_starting = 0;
    double started_after = 0;
    bool has_waived = false;
  };
  struct Counters {
    double at_home = 0;
    double away = 0;
    double deputies = 0;
    double round_trips = 0;
    std::uint64_t moves = 0;
    bool is_away = false;
    TimePoint when{};

    static Counters of(TimePoint now, const local::Job& job);
  };
  struct Stay {
    double gain = 0;     ///< without the move from home
    double leaving = 0;  ///< what that has cost
    /// No more of that counts, since the node keeps the files and the base that it has been sent.
    std::optional<double> without_files{};
    double lost_lately = 0;  ///< since serving it last cost less than it did
    double way_back = kAllowance / 2;
    bool is_ordered = false;
    bool has_arrived = false;
    bool precedes_waiver = false;  ///< it began before its account's, which covers it

    double net() const { return gain - std::min(leaving, without_files.value_or(leaving)); }
    bool is_losing() const { return lost_lately > way_back; }
  };
  struct Process {
    ProgramOfProcess program;
    std::shared_ptr<Account> account;
    Counters counters{};
    double balance = kAllowance;  ///< its own, or it could live on its siblings' gains
    std::optional<Stay> stay{};
    bool is_listed = true;
    double of_base = 0;  ///< the part of its memory that it shared with siblings when last at home
    bool has_lost_starting = false;  ///< its own debt is waived when its start is over
  };

  std::shared_ptr<Account> account_of(const local::Job& job);
  void count(Process& process, const local::Job& job, const Counters& latest);
  void credit(Process& process, double amount);
  void settle(Process& process);
  void fade(TimePoint now);
  Stay* ordered_stay(pid_t pid);

  ProgramRecords& records_;
  std::unordered_map<pid_t, Process> processes_;
  std::map<std::pair<std::string, std::uint64_t>, std::shared_ptr<Account>> accounts_;  // by job
  std::unordered_map<std::string, double> speeds_;
  std::optional<TimePoint> faded_;
};

}  // namespace drover
