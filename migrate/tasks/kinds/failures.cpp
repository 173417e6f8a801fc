#include "migrate/tasks/kinds/failures.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include "common/process/wait_status.h"

namespace drover::tasks {

bool Failures::allows(const std::string& job, const ProgramKey& kind, Clock::time_point now) const {
  for (const auto& [pid, run] : running_)
    if (run.kind.command == kind.command && run.job == job && now > run.due) return false;
  return !is_known(job, kind, kUnsteady);
}

Failures::Verdict Failures::judge(const std::string& job, const ProgramKey& kind, int wait_status,
                                  Clock::time_point now) const {
  if (is_known(job, kind, wait_status)) return Verdict::kCommit;
  int of_program = 0;
  for (const auto& [pid, run] : running_) {
    if (run.job != job || run.wait_status != wait_status || now > run.due) continue;
    of_program += run.kind.program == kind.program ? 1 : 0;
    if ((run.kind.command == kind.command || of_program > 1) && !is_known(job, kind, kUnsteady))
      return Verdict::kWait;
  }
  return Verdict::kRunAgain;
}

// A crash is never committed.
void Failures::begin(pid_t pid, SecondRun run) {
  if (!run.wait_status) learn(run, kUnsteady);
  if (auto process = Pidfd::open(pid)) run.process = *std::move(process);
  running_.insert_or_assign(pid, std::move(run));
}

// The kernel records an exit before the parent hears of it (do_exit in kernel/exit.c), so the
// thread that catches execs on that CPU comes in time, as it does for those.
std::optional<control::SecondRun> Failures::end(pid_t pid) {
  const auto found = running_.extract(pid);
  if (!found) return std::nullopt;
  const SecondRun& run = found.mapped();
  auto status = wait_status_of_unreaped(run.process, ProcStat::read(pid));
  if (!status) status = wait_status_of_reaped(run.process);
  const bool is_alike = status && status == run.wait_status;
  learn(run, is_alike ? *status : kUnsteady);
  control::SecondRun result;
  result.set_pid(pid);
  if (status && !is_alike && WIFEXITED(*status) && (run.wait_status || *status == 0))
    result.set_difference(
        fmt::format("{}, but its second run has exited with {}", run.why, WEXITSTATUS(*status)));
  return result;
}

bool Failures::is_known(const std::string& job, const ProgramKey& kind, int finding) const {
  const auto of_program = findings_.find({job, kind.program, finding});
  return findings_.contains({job, kind.command, finding}) ||
         (of_program != findings_.end() && of_program->second > 1);
}

void Failures::learn(const SecondRun& run, int finding) {
  if (findings_.size() >= kMostFindings) findings_.clear();
  if (findings_.try_emplace({run.job, run.kind.command, finding}, 1).second)
    ++findings_[{run.job, run.kind.program, finding}];
}

}  // namespace drover::tasks
