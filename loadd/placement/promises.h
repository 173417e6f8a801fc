// Whether a node gives our jobs the CPU time that it says it has.
#pragma once

#include <algorithm>
#include <cmath>
#include <optional>

#include "loadd/node_vector.h"

namespace drover {

/// What our busy jobs on a node have got in one period.
struct Delivery {
  /// Less than this part of what was promised is too little.
  static constexpr double kKept = 0.6;

  int jobs = 0;
  double best = 0;  ///< part of its promise, of the job that has got most
  double cpus = 0;

  void add(double part_of_promise, double cpus_of_job) {
    ++jobs;
    best = std::max(best, part_of_promise);
    cpus += cpus_of_job;
  }
  bool falls_short() const { return jobs > 0 && best < kKept; }
};

class Promise {
 public:
  /// The CPUs that the node counts as having, if it has not kept its promise.
  const std::optional<double>& shown() const { return shown_; }

  /// `seconds` have passed. One job alone may have changed its ways.
  void take(const Delivery& delivery, double seconds) {
    if (shown_ && (*shown_ *= std::exp2(seconds / kDoubledIn)) > kMostCpus) shown_.reset();
    broken_ = delivery.jobs > 1 && delivery.falls_short() ? broken_ + 1 : 0;
    if (broken_ >= kBelievedAfter) shown_ = delivery.cpus;
  }

 private:
  /// Periods in a row.
  static constexpr int kBelievedAfter = 6;
  /// Seconds after which it is tried with twice as much.
  static constexpr double kDoubledIn = 120;

  std::optional<double> shown_;
  int broken_ = 0;
};

}  // namespace drover
