// What one run of a program shows of its need for home, before it leaves and by coming back.
#pragma once

#include <cstdint>
#include <optional>

#include "common/local/local.pb.h"

namespace drover {

/// All times are CPU seconds of the process.
class RunWatch {
 public:
  /// `is_new`: the process has run nothing before. `stay`: how long earlier runs of the program
  /// were away before a call brought them home, if one did.
  RunWatch(const local::Job& job, bool is_new, std::optional<double> stay);

  void update(const local::Job& job);
  /// It has started a process, which only home can do.
  void started_child();

  double used() const { return latest_.cpu - began_; }
  /// It wants a CPU now.
  bool working() const { return working_; }
  /// A guess at the calls that it would send home for a CPU second, by what it has done there
  /// lately; nothing if it has not run long enough for that.
  std::optional<double> calls() const;
  /// How long it could be away before it needs home again; nothing if it has never needed it.
  std::optional<double> expected_stay() const;
  /// How long it has been away, on average, before a call brought it home.
  std::optional<double> mean_stay() const { return mean_stay_; }
  /// A call has brought it home, and it has not left since.
  bool was_forced_home() const { return was_forced_home_; }

 private:
  struct Counters {
    double cpu = 0;
    double away = 0;
    double system = 0;
    std::uint64_t transfers = 0;  ///< reads and writes
    std::uint64_t forced = 0;     ///< homecomings by calls
    std::uint64_t moves = 0;

    static Counters of(const local::Job& job);
  };

  void measure_calls();
  void forced_home();

  Counters latest_;
  Counters mark_;    ///< since which calls are being counted
  Counters forced_;  ///< when it was last forced home, or began
  double began_ = 0;
  bool working_ = false;
  bool was_forced_home_ = false;
  std::optional<double> transfers_;  ///< for a CPU second
  double system_share_ = 0;
  std::optional<double> mean_stay_;
  int futile_stays_ = 0;  ///< in a row
  std::optional<double> last_child_;
  double between_children_ = 0;
};

}  // namespace drover
