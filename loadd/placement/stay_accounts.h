// What stays on other nodes have gained, and whether another one may be risked (docs/placement.md,
// "Accounts"). Estimates choose the moves; these accounts bound what a wrong estimate can cost.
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
#include "common/result.h"

namespace drover {

class StayAccounts {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// A program of a job may lose so much, and this share of its CPU time at home.
  static constexpr double kAllowance = 0.2, kAllowedShare = 0.04;
  /// So many stays need no credit.
  static constexpr int kTrials = 2;
  /// Of what a new job inherits from the last one that has run its program.
  static constexpr std::chrono::minutes kHalfLife{10};
  static constexpr std::size_t kMostPrograms = 1000;

  /// Of one of that node's CPUs, to one of home's.
  void set_speed(const std::string& node, double speed) { speeds_[node] = speed; }
  /// Takes migrated's list: a process that is not in it has ended.
  void update(TimePoint now, const local::JobList& list);
  /// Takes one process between two lists.
  void update(TimePoint now, const local::Job& job);

  /// Why a process is not to leave home by a move that is expected to cost so much; empty if it
  /// may, as does one that was in no list.
  std::string why_not(pid_t pid, double cost) const;
  /// That move is ordered.
  void begin(pid_t pid, double cost);
  /// It has ended.
  void arrived(pid_t pid, const local::Migrated& move);
  void failed(pid_t pid, const Error& why);

  /// Why a process is to come home; empty unless to serve it costs more than to run it.
  std::string why_losing(pid_t pid) const;
  /// For a CPU second, as its siblings have made them away.
  double expected_round_trips(pid_t pid) const;

 private:
  using Program = std::pair<uid_t, std::string>;

  /// Of a program in a job.
  struct Account {
    Program program;
    double balance = 0;  ///< of the stays that have ended, with the allowance
    double pending = 0;  ///< of the others
    int unproven = 0;    ///< those that have not earned their move yet
    double opening = 0;
    double round_trips = 0;
    double work = 0;  ///< in which those were made, and the allowance, by which they fade
    std::set<std::string> supplied{};  ///< nodes that have been sent its files
    std::string obstacle{};            ///< why the last move has failed
    bool has_settled = false;          ///< a stay, since the last list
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
    double move = 0;  ///< expected, until it has arrived
    double paid = 0;
    double work = 0;
    double excused = 0;    ///< of `paid`: what later stays will not have to
    double for_files = 0;  ///< at most so much more, once the move shows in `paid`
    /// Since serving it last cost less than it did.
    double paid_lately = 0;
    double work_lately = 0;
    double bytes = 0;  ///< of its memory
    bool is_ordered = false;

    double gain() const;
    bool is_losing() const;
  };
  struct Process {
    std::shared_ptr<Account> account;
    Counters counters{};
    double balance = kAllowance;  ///< its own, or it could live on its siblings' gains
    std::optional<Stay> stay{};
    bool is_listed = true;
  };
  struct Closing {
    double balance = 0;
    std::string obstacle;
    TimePoint when;
  };

  std::shared_ptr<Account> account_of(TimePoint now, const local::Job& job);
  void count(Process& process, const local::Job& job, const Counters& latest);
  void allow(Process& process, double loss);
  static void settle(Process& process);
  void sum_up(TimePoint now);
  Stay* ordered_stay(pid_t pid);

  std::unordered_map<pid_t, Process> processes_;
  std::map<std::pair<std::string, Program>, std::shared_ptr<Account>> accounts_;  // by the job's ID
  std::map<Program, double> savings_;  // of all its accounts, beyond what they open with
  std::map<Program, Closing> closings_;
  std::unordered_map<std::string, double> speeds_;
};

}  // namespace drover
