// How often jobs are listed between two periods. A list costs home about 0.3 ms for each process
// that has run, and on a crowded home it tells little: each has hardly advanced since the last.
#pragma once

#include <chrono>

#include "loadd/node_vector.h"

namespace drover {

class LookPace {
 public:
  /// So many looks follow a move or an uncrowded time in any case: more moves are likely.
  static constexpr int kEagerLooks = 8;
  /// After those, a thread has had so much CPU time between two lists.
  static constexpr std::chrono::duration<double> kLeastProgress{0.05};

  void renew() { eager_ = kEagerLooks; }

  bool take_look(std::chrono::duration<double> since_last_list, const Load& home) {
    if (eager_ == 0) return since_last_list * home.cpus >= kLeastProgress * home.runnable;
    --eager_;
    return true;
  }

 private:
  int eager_ = kEagerLooks;
};

}  // namespace drover
