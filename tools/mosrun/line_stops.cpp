// How a CommandRun ends single lines, for --timeout and mosctl cancel, and tells mosps of itself.
#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "tools/mosrun/command_run.h"

namespace drover::mosrun {

Result<local::Sweep> CommandRun::steer(const local::SteerSweep& request) {
  reap();
  // One line that cannot be canceled any more does not save the others.
  Status cancelled;
  for (const local::SteerSweep::Lines& lines : request.cancel())
    if (const Status one = cancel(lines); !one) cancelled = one;
  if (!cancelled)
    return refusal(cancelled.error().message() +
                   (request.cancel_size() > 1 ? "; any others that do are canceled" : ""));
  local::Sweep state =
      tally_.state(running_.size() - starting_.size(),
                   std::chrono::duration_cast<std::chrono::seconds>(Steady::now() - began_));
  state.set_file(options_.path);
  state.set_queued_pid(starting_.empty() ? 0 : starting_.begin()->first);
  state.set_why(why_none_starts());
  return state;
}

Status CommandRun::cancel(const local::SteerSweep::Lines& lines) {
  const auto is_meant = [&](const Task& task) {
    return task.outcome.command.line >= lines.first() && task.outcome.command.line <= lines.last();
  };
  bool has_any =
      lines.last() > last_line_ && std::max(lines.first(), last_line_ + 1) <= final_line_;
  if (has_any) DROVER_CHECK(steering_.cancel_later(lines));
  for (auto& [pid, task] : running_) {
    if (!is_meant(task)) continue;
    has_any = true;
    stop(pid, task, Outcome::Kind::kCancelled);
  }
  for (Task& task : std::exchange(again_, {})) {
    if (!is_meant(task)) {
      again_.push_back(std::move(task));
      continue;
    }
    has_any = true;
    task.outcome.kind = Outcome::Kind::kCancelled;
    finish(std::move(task));
  }
  if (has_any) return {};
  return refusal(
      lines.first() == lines.last()
          ? fmt::format("line {} neither waits nor runs", lines.first())
          : fmt::format("lines {}-{} neither wait nor run", lines.first(), lines.last()));
}

/// Empty if none waits, or only loadd knows why.
std::string CommandRun::why_none_starts() const {
  if (last_line_ >= final_line_ && again_.empty()) return "";
  if (given_up_) return "no more lines start after an error";
  if (running_.size() >= options_.at_once)
    return fmt::format("-S allows {} at a time", options_.at_once);
  return output_.full() ? "too much output waits for an earlier line (--keep-order)" : "";
}

void CommandRun::stop(pid_t pid, Task& task, Outcome::Kind kind) {
  if (task.stop) {
    task.stop->kind = kind;
    return;
  }
  task.stop = Stop{kind, Steady::now() + kGrace};
  ++stopping_;
  ::kill(-pid, SIGTERM);
  ::kill(-pid, SIGCONT);
}

// The time that a command has lost as a task which was discarded is not its own fault.
bool CommandRun::is_over_time(pid_t pid, Task& task) const {
  const auto limit = time_limit_.get();
  const auto is_over = [&] {
    return limit && Steady::now() - task.began - task.uncounted > *limit;
  };
  if (!task.started || !is_over()) return false;
  if (const auto restart = last_restart(launch_.job.run_dir, pid))
    task.uncounted = std::max<Steady::duration>(task.uncounted, *restart - task.outcome.began);
  return is_over();
}

void CommandRun::enforce_limits() {
  if (Steady::now() < next_limit_check_) return;
  next_limit_check_ = Steady::now() + kLimitPeriod / 2;
  reap();
  for (auto& [pid, task] : running_) {
    if (task.stop && Steady::now() >= task.stop->kill_at) ::kill(-pid, SIGKILL);
    if (!task.stop && is_over_time(pid, task)) stop(pid, task, Outcome::Kind::kTimedOut);
  }
}

}  // namespace drover::mosrun
