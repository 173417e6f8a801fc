#include "migrate/tasks/holder/exec_follower.h"

#include <sys/ptrace.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include <filesystem>
#include <future>

#include "common/clock.h"
#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"
#include "common/process/tracing/privileged_exec.h"
#include "common/signal_set.h"
#include "migrate/process_holder.h"
#include "migrate/process_tree.h"
#include "migrate/tasks/holder/held_task.h"
#include "migrate/tasks/interrupted_wait.h"
#include "migrate/tracing_rights.h"

namespace drover::tasks {

Result<std::unique_ptr<ExecFollower>> ExecFollower::start(Holding& holding) {
  std::unique_ptr<ExecFollower> follower(new ExecFollower(holding));
  ExecFollower& self = *follower;
  const sigset_t child = signal_set({SIGCHLD});
  change_signal_mask(SIG_BLOCK, child);
  self.stops_.reset(::signalfd(-1, &child, SFD_NONBLOCK | SFD_CLOEXEC));
  DROVER_TRY(self.loop_, EventLoop::create());
  DROVER_TRY(self.stops_watch_,
             self.loop_->watch(self.stops_.get(), EPOLLIN, [&self](auto) { self.take_stops(); }));
  DROVER_TRY(self.calls_watch_, self.loop_->watch(self.calls_.fd(), EPOLLIN, [&self](auto) {
    for (const auto& call : self.calls_.take()) call();
  }));
  self.tracer_ = std::thread([&self] {
    ::pthread_setname_np(::pthread_self(), kFollowerThread);
    static_cast<void>(self.loop_->run());
  });
  return follower;
}

// The end of the thread detaches all that it traces.
ExecFollower::~ExecFollower() {
  holding_.is_ending = true;
  calls_.put([this] { loop_->stop(); });
  if (tracer_.joinable()) tracer_.join();
  threads_.wait_for_all();
}

void ExecFollower::add_job(const control::AddJob& job) {
  std::promise<void> done;
  calls_.put([&] {
    take_job(job);
    done.set_value();
  });
  done.get_future().wait();
}

bool ExecFollower::tend() {
  const std::lock_guard lock(holding_.processes_mutex);
  return !holding_.processes.empty();
}

void ExecFollower::stop_following(pid_t pid) {
  calls_.put([this, pid] { let_go(pid); });
}

void ExecFollower::take_job(const control::AddJob& job) {
  const auto root = glance_at_process(job.pid());
  Process* const process = root ? add(job.pid(), root->command) : nullptr;
  if (process == nullptr) return;
  process->has_executed = root->has_executed;
  process->forks_left.reset();
  {
    const std::lock_guard lock(holding_.processes_mutex);
    holding_.processes.add(std::make_shared<const control::AddJob>(job), job.pid(), root->command);
  }
  // With its descendants, the job has been running for a while.
  if (job.mode() == control::OFF)
    let_go(job.pid());
  else if (!job.with_descendants() || is_worth_following(job.pid(), *process))
    follow(job.pid());
  if (!next_scan_.active())
    next_scan_ = loop_->after(kLeastScanPause, [this] { scan_now_and_then(); });
}

/// Null if it has gone.
ExecFollower::Process* ExecFollower::add(pid_t pid, const std::string& command) {
  if (const auto known = processes_.find(pid); known != processes_.end()) {
    if (!known->second.pidfd.has_ended()) return &known->second;
    forget(pid);
  }
  auto pidfd = Pidfd::open(pid);
  if (!pidfd) return nullptr;
  auto end = loop_->watch(pidfd->get(), EPOLLIN, [this, pid](auto) { forget(pid); });
  if (!end) return nullptr;
  Process& process = processes_[pid];
  process.pidfd = *std::move(pidfd);
  process.end = *std::move(end);
  process.command = command;
  return &process;
}

void ExecFollower::forget(pid_t pid) {
  tell(ProcessEvent::Kind::kExit, pid);
  processes_.erase(pid);
}

std::optional<Candidate> ExecFollower::tell(ProcessEvent::Kind kind, pid_t pid, pid_t parent) {
  const std::lock_guard lock(holding_.processes_mutex);
  return take_event(holding_,
                    {kind, pid, parent, now_ns(CLOCK_REALTIME), processes_.at(pid).command});
}

/// After its exec. Sets how long it is followed.
bool ExecFollower::is_worth_following(pid_t pid, Process& process) {
  const std::lock_guard lock(holding_.processes_mutex);
  const control::AddJob* const job = holding_.processes.job_of(pid);
  if (job == nullptr) return false;
  const bool is_parent = holding_.processes.is_task_parent(pid);
  process.forks_left.reset();
  if (!is_parent && job->mode() != control::ALL) process.forks_left = kMostForksOfShell;
  // The command of a script is its own name, and not its interpreter's.
  std::error_code ignored;
  const std::string name =
      std::filesystem::read_symlink("/proc/" + std::to_string(pid) + "/exe", ignored).stem();
  return is_parent || exceptions::kFollowedShells.has_program(name) ||
         exceptions::kFollowedShells.has_program(process.command) ||
         (job->mode() == control::ALL && exceptions::kFollowedDrivers.has_program(name));
}

// To seize a thread does not stop it.
void ExecFollower::follow(pid_t pid) {
  constexpr unsigned long kOptions = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC |
                                     PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE;
  const auto known = processes_.find(pid);
  const auto threads = threads_of(pid);
  if (known == processes_.end() || known->second.state == State::kHeld || !threads) return;
  for (const pid_t thread : *threads)
    if (TracedThread::seize(thread, kOptions)) tracees_[thread] = pid;
  if (!tracees_.contains(pid)) return;
  Process& process = known->second;
  process.state = State::kFollowed;
  if (!process.make && exceptions::kInterruptedMake.has_program(process.command))
    process.make = holding_.makes.add_traced(pid);
}

void ExecFollower::follow_with_right(pid_t pid) {
  threads_.start([this, pid] {
    obtain_right_to_trace(pid);
    calls_.put([this, pid] { follow(pid); });
  });
}

void ExecFollower::count_command(pid_t parent, bool is_candidate) {
  const auto known = processes_.find(parent);
  if (known == processes_.end() || known->second.forks_left) return;
  Process& process = known->second;
  process.in_vain = is_candidate ? 0 : process.in_vain + 1;
  if (process.in_vain < kMostInVain || process.state != State::kFollowed) return;
  let_go(parent);
  process.in_vain -= kSampledCommands;
  process.pause = loop_->after(kPause, [this, parent] { follow_with_right(parent); });
}

/// Each thread is detached at its next stop.
void ExecFollower::let_go(pid_t pid) {
  const auto known = processes_.find(pid);
  if (known != processes_.end()) known->second.pause.reset();
  if (known == processes_.end() || known->second.state != State::kFollowed) return;
  // The tasks of a make need its watch, so it does not move while it has some.
  if (known->second.make.use_count() > 1) return;
  known->second.state = State::kLeaving;
  known->second.make.reset();
  for (const auto& [thread, process] : tracees_)
    if (process == pid) static_cast<void>(TracedThread::born_traced(thread).interrupt());
}

// No stop is consumed, so the kernel delivers its signal if taskd dies (make_watch.cpp).
void ExecFollower::take_stops() {
  constexpr int kOwnTracees = __WALL | __WNOTHREAD | WNOHANG;
  signalfd_siginfo ignored;
  if (::read(stops_.get(), &ignored, sizeof ignored) < 0) return;
  for (siginfo_t info{};
       ::waitid(P_ALL, 0, &info, WEXITED | WNOWAIT | kOwnTracees) == 0 && info.si_pid != 0;
       info = {}) {
    if (info.si_code == CLD_TRAPPED) {
      take_stop(TracedThread::born_traced(info.si_pid),
                Stop::from_wait_status(W_STOPCODE(info.si_status)));
    } else {
      tracees_.erase(info.si_pid);
      ::waitpid(info.si_pid, nullptr, kOwnTracees);
    }
  }
}

void ExecFollower::take_stop(TracedThread thread, const Stop& stop) {
  const bool is_exec = stop.kind == Stop::Kind::kEvent && stop.event == PTRACE_EVENT_EXEC;
  meet(thread.tid());
  // The message names the new thread, or after an exec the one that has made it.
  if (const auto other = stop.kind == Stop::Kind::kEvent ? thread.event_message() : refusal("");
      other && static_cast<pid_t>(*other) != thread.tid())
    is_exec ? static_cast<void>(tracees_.erase(*other)) : meet(static_cast<pid_t>(*other));
  if (stop.kind == Stop::Kind::kSignal || stop.kind == Stop::Kind::kInterrupt)
    hide_interruption(thread);

  const pid_t pid = tracees_[thread.tid()];
  const auto known = processes_.find(pid);
  Process* const process = known != processes_.end() ? &known->second : nullptr;
  if (is_exec && process != nullptr) return take_exec(thread, *process);
  if (process != nullptr && stop.kind == Stop::Kind::kEvent && process->forks_left &&
      --*process->forks_left < 0)
    process->state = State::kLeaving;
  if (process == nullptr || process->state != State::kFollowed) {
    tracees_.erase(thread.tid());
    if (process != nullptr) process->state = State::kUntraced;
    static_cast<void>(is_exec ? detach_after_exec(thread) : thread.detach_at(stop));
  } else if (process->make && thread.tid() == pid) {
    process->make->pass_on(thread, stop);
  } else if (stop.kind == Stop::Kind::kGroupStop) {
    static_cast<void>(thread.listen());
  } else {
    static_cast<void>(thread.resume(stop.kind == Stop::Kind::kSignal ? stop.signal : 0));
  }
}

/// A new thread's first stop and its creator's event come in either order. Until the first of them
/// has been taken, the creator cannot have ended.
void ExecFollower::meet(pid_t thread) {
  if (tracees_.contains(thread)) return;
  const auto status = ProcStatus::read(thread);
  if (!status || status->decimal("TracerPid") != static_cast<std::uint64_t>(::gettid())) return;
  const pid_t pid = tracees_[thread] = static_cast<pid_t>(status->decimal("Tgid").value_or(0));
  const auto parent = processes_.find(static_cast<pid_t>(status->decimal("PPid").value_or(0)));
  if (pid != thread || parent == processes_.end()) return;
  Process* const child = add(pid, parent->second.command);
  if (child == nullptr) return;
  child->state = State::kFollowed;
  child->parent = parent->first;
  child->forks_left = kMostForksOfShell;
  tell(ProcessEvent::Kind::kFork, pid, parent->first);
}

void ExecFollower::take_exec(TracedThread thread, Process& process) {
  const pid_t pid = thread.tid();
  const auto stat = ProcStat::read(pid);
  process.command = stat ? stat->command() : "";
  process.has_executed = true;
  process.make.reset();
  std::optional<Candidate> candidate = tell(ProcessEvent::Kind::kExec, pid);
  count_command(std::exchange(process.parent, 0), candidate.has_value());
  const bool is_free = process.state == State::kFollowed && !may_have_lost_privileges(pid);
  if (is_free && !candidate && is_worth_following(pid, process)) {
    if (exceptions::kInterruptedMake.has_program(process.command))
      process.make = holding_.makes.add_traced(pid);
    return static_cast<void>(thread.resume());
  }
  tracees_.erase(pid);
  process.state = State::kUntraced;
  if (is_free && candidate && held_ < kMostHeld) hold(thread, *candidate, process);
  if (process.state == State::kHeld) return;
  static_cast<void>(detach_after_exec(thread));
  const std::lock_guard lock(holding_.processes_mutex);
  if (candidate) holding_.processes.note_ordinary(pid, std::nullopt);
}

void ExecFollower::hold(TracedThread thread, Candidate candidate, Process& process) {
  const auto parked = ParkedExec::park(thread, ::getppid());
  if (!parked) return;
  const bool has_started =
      threads_.start([this, parked = *parked, candidate = std::move(candidate)]() mutable {
        ::pthread_setname_np(::pthread_self(), "taskd");
        ++held_;
        if (auto stand_in = StandIn::seize(parked))
          HeldTask(holding_, std::move(candidate), *std::move(stand_in)).run();
        --held_;
        calls_.put([this, pid = parked.pid()] { take_back(pid); });
      });
  if (has_started) process.state = State::kHeld;
}

/// It may have been released, and then may have run for a moment.
void ExecFollower::take_back(pid_t pid) {
  const auto known = processes_.find(pid);
  if (known == processes_.end() || known->second.state != State::kHeld) return;
  known->second.state = State::kUntraced;
  scan({pid});
  if (is_worth_following(pid, known->second)) follow(pid);
}

void ExecFollower::scan_now_and_then() {
  next_scan_.reset();
  if (processes_.empty()) return;
  const std::int64_t began_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
  std::vector<pid_t> roots;
  for (const auto& [pid, process] : processes_)
    if (process.state == State::kUntraced) roots.push_back(pid);
  scan(std::move(roots));
  const std::chrono::nanoseconds used(now_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns);
  next_scan_ = loop_->after(scan_pause_after(used), [this] { scan_now_and_then(); });
}

void ExecFollower::scan(std::vector<pid_t> roots) {
  for (const ProcessGlance& seen : glance_at_trees(std::move(roots))) {
    if (!processes_.contains(seen.pid)) {
      const auto parent = processes_.find(seen.parent);
      if (parent == processes_.end() || parent->second.state == State::kHeld ||
          add(seen.pid, parent->second.command) == nullptr)
        continue;
      tell(ProcessEvent::Kind::kFork, seen.pid, seen.parent);
    }
    Process& process = processes_.at(seen.pid);
    if (process.state != State::kUntraced || !seen.has_executed ||
        (process.has_executed && process.command == seen.command))
      continue;
    process.command = seen.command;
    process.has_executed = true;
    const bool is_missed = tell(ProcessEvent::Kind::kExec, seen.pid).has_value();
    const std::lock_guard lock(holding_.processes_mutex);
    if (is_missed) holding_.processes.note_ordinary(seen.pid, std::nullopt);
    if (holding_.processes.is_task_parent(seen.pid)) follow_with_right(seen.pid);
  }
}

}  // namespace drover::tasks
