#include "loadd/simulation/replayed_job.h"

#include <algorithm>

namespace drover {

ReplayedJob::ReplayedJob(const Trace& trace) : trace_(trace), runs_(trace.processes.size()) {
  for (const TracedProcess& process : trace.processes)
    if (process.parent) ++runs_[*process.parent].children;
}

void ReplayedJob::advance() {
  for (std::size_t i = 0; i < runs_.size(); ++i) {
    Run& run = runs_[i];
    const TracedProcess& process = trace_.processes[i];
    if (run.state == State::kWorks || run.state == State::kEnded) continue;
    if (run.piece == process.pieces.size()) {
      if (run.children > 0) continue;
      run.state = State::kEnded;
      ++ended_processes_;
      if (process.parent) --runs_[*process.parent].children;
    } else if (process.pieces[run.piece].after <= ended_pieces_) {
      run.state = State::kWorks;
      const double all = process.pieces[run.piece].cpu_seconds;
      const double own = run.piece == 0 ? std::min(all, process.loading_seconds) : 0;
      run.draws_from_pool = process.is_in_pool && process.parent;
      run.left = run.draws_from_pool ? own : all;
      if (run.draws_from_pool) pools_[*process.parent] += all - own;
    }
  }
}

void ReplayedJob::work(std::size_t process, double seconds) {
  Run& run = runs_[process];
  double* const pool =
      run.draws_from_pool ? &pools_[trace_.processes[process].parent.value_or(0)] : nullptr;
  (pool != nullptr && run.left <= 0 ? *pool : run.left) -= seconds;
  if (run.left > 0 || (pool != nullptr && *pool > 0)) return;
  run.state = State::kWaits;
  ++run.piece;
  ++ended_pieces_;
}

void ReplayedJob::undo(std::size_t process) {
  runs_[process].left = trace_.processes[process].pieces[runs_[process].piece].cpu_seconds;
}

}  // namespace drover
