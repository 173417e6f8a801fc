// One run of a trace: which of its processes exist, and which of them have work to do.
#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "loadd/simulation/trace.h"

namespace drover {

class ReplayedJob {
 public:
  enum class State : std::uint8_t { kUnborn, kWaits, kWorks, kEnded };

  /// `trace` outlives this.
  explicit ReplayedJob(const Trace& trace);

  /// Starts the pieces whose turn has come, and ends the processes that are done.
  void advance();
  /// The process has worked for so many CPU seconds.
  void work(std::size_t process, double seconds);
  /// Its piece begins anew, as after the discard of a task.
  void undo(std::size_t process);

  State state(std::size_t process) const { return runs_[process].state; }
  bool has_ended() const { return ended_processes_ == runs_.size(); }

 private:
  struct Run {
    State state = State::kUnborn;
    std::size_t piece = 0;
    double left = 0;  // of that piece, apart from what its pool has
    std::size_t children = 0;
    bool draws_from_pool = false;
  };

  const Trace& trace_;
  std::vector<Run> runs_;
  std::map<std::size_t, double> pools_;  // CPU seconds in the queue, by the parent
  std::size_t ended_pieces_ = 0, ended_processes_ = 0;
};

}  // namespace drover
