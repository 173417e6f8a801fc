// Where one process would be best off.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <optional>
#include <random>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/placement/cost.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/settings.h"

namespace drover {

/// What a process needs of a node beside what it costs there.
struct Needs {
  double room = 0;                                 ///< bytes
  const std::vector<std::string>* only = nullptr;  ///< nodes; empty: any
  std::function<Why(const Place&)> refused;        ///< why a node does not take it now, or empty
  CpuLevel level = CpuLevel::kV1;                  ///< of its CPU, at least
  double cpus = 0;                                 ///< mosrun -c
  /// The unused bytes of its job's own reservation on a node, if it has one there.
  std::function<std::optional<double>(const Place&)> own_reservation{};
};

/// For how long it is expected to run on: until it has taken as long as its program does, or as
/// long again as it has run beyond that (Harchol-Balter and Downey, 1997). Runs differ in length,
/// so one that has reached the mean is not taken to be at its end.
CpuSeconds cpu_time_left(const JobFigures& job);

/// Why a job of this level does not go there; empty if the CPU is good enough.
Why why_too_old(const Place& place, CpuLevel level);

/// A list of reasons, one for each node, ends after so many bytes.
inline constexpr std::size_t kEnoughWords = 200;

/// Compares the nodes for processes, one after the other: what has been decided for one counts for
/// the next.
class Chooser {
 public:
  Chooser(const PlacementSettings& settings, std::vector<Place> places, LinkLoad link);
  Chooser(const Chooser&) = delete;
  Chooser& operator=(const Chooser&) = delete;

  std::vector<Place>& places() { return places_; }
  const std::vector<Place>& places() const { return places_; }
  const CostModel& costs() const { return costs_; }
  CostModel& costs() { return costs_; }
  /// Nothing if there is no such node.
  Place* find(const std::string& name);
  /// From now on the process counts as being at `to`.
  void move(const Demand& demand, Place& from, Place& to);

  /// Why the process cannot go there; empty if it can.
  Why why_not(const Place& place, const Needs& needs) const;

  /// Why it can go nowhere but to `but`, in words that name the nodes, or say it once for all.
  /// The reason is that of the first node which is open to other processes, if there is one.
  Why why_none(const Needs& needs, const Place* but) const;

  struct Choice {
    Place* place = nullptr;
    double cost = 0;
  };
  /// One of the cheapest but `but`, at random if there is `random` and they cost about the same;
  /// nothing if none can take it.
  std::optional<Choice> best(const Demand& demand, const Needs& needs, const Place* but,
                             std::mt19937_64* random);

  /// A move that is thought of.
  struct Step {
    const Place* from;
    double here;  ///< what the process costs there
    Choice to;
    double for_calls = 0;  ///< of `here`
    /// Seconds for which another place has been cheaper. That is expected to last as long again.
    Seconds misplaced{};
    bool follows_siblings = false;  ///< one has left home, and it is to leave, too
  };
  Step step(const Place& from, const Demand& demand, Choice to) const;
  /// Whether the target is cheaper by more than the errors of the estimates.
  bool is_cheaper(const Step& step) const;
  /// Seconds that moving it costs, itself and others; also back, if it will need home again.
  static Seconds cost_of_move(const JobFigures& job, const Step& step);
  /// Seconds that it would gain by it, in the time for which it is expected to run on there.
  Seconds gain(const JobFigures& job, const Demand& demand, const Step& step) const;
  /// Seconds that it would gain for each second of its CPU time.
  static double gain_per_second(const Step& step);
  /// Whether the move is to be made. This decides at an exec as it does later.
  bool pays(const JobFigures& job, const Demand& demand, const Step& step) const;
  /// Whether it is expected to need home again before it ends.
  static bool comes_back(const JobFigures& job, const Step& step);

 private:
  const PlacementSettings& settings_;
  std::vector<Place> places_;
  CostModel costs_;
  std::unordered_map<std::string, std::size_t> index_;
};

}  // namespace drover
