#include "tools/mosrun/command_file.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/local/checkpoint_directory.h"
#include "common/signal_set.h"
#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/command_run.h"

namespace drover::mosrun {
namespace {

/// So many talk to the daemons at once. Of a queue only one: the others wait here, which costs
/// nothing, and they start in their order.
constexpr std::size_t kStartingAtOnce = 8;
/// With --retries, so many tries that were lost with their node do not count.
constexpr std::size_t kFreeLosses = 10;
constexpr std::size_t kMostWarnings = 100;

/// As by the OOM killer: its checkpoints are still of use.
bool was_killed(const Outcome& outcome) {
  return WIFSIGNALED(outcome.wait_status) && WTERMSIG(outcome.wait_status) == SIGKILL;
}

}  // namespace

int CommandRun::run() {
  if (const Status taken = take_signals(); !taken) give_up(taken.error());
  if (const Status opened = steering_.open(); !opened)
    say(opened.error().within("mosps and mosctl cancel cannot reach this sweep").message());
  for (start_some(); interrupted_by_ == 0; start_some()) {
    if (given_up_) reap();  // a failed start may have taken SIGCHLD
    if (interrupted_by_ != 0) break;
    if (running_.empty() && (given_up_ || (reader_.at_end() && again_.empty()))) break;
    wait_for_events();
  }
  progress_.hide();
  if (interrupted_by_ != 0) interrupt();
  for (Task& task : again_) finish(std::move(task));
  const auto unread = reader_.at_end() ? std::nullopt : std::optional(last_line_ + 1);
  if (interrupted_by_ != SIGPIPE) std::fputs(tally_.summary(unread).c_str(), stderr);
  if (interrupted_by_ == 0) return tally_.all_succeeded() && !given_up_ ? 0 : 1;
  // Whoever waits for this process learns what ended it.
  ::raise(interrupted_by_);
  ::sigprocmask(SIG_SETMASK, &launch_.blocked, nullptr);
  return 128 + interrupted_by_;
}

/// Signals are waited for, not handled.
Status CommandRun::take_signals() {
  ::signal(SIGCHLD, SIG_DFL);
  const sigset_t signals =
      signals_not_ignored({SIGCHLD, SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGPIPE});
  ::sigprocmask(SIG_BLOCK, &signals, &launch_.blocked);
  // What a command leaves behind becomes a child of ours, and so can be waited for when all end.
  ::prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  signals_.reset(::signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK));
  if (!signals_) return errno_error("signalfd");
  return {};
}

bool CommandRun::may_start() const {
  const bool queues = launch_.job.start == JobRequest::Start::kQueue;
  return !given_up_ && interrupted_by_ == 0 && running_.size() < options_.at_once &&
         starting_.size() < (queues ? 1 : kStartingAtOnce) && (!output_.full() || !again_.empty());
}

void CommandRun::start_some() {
  while (may_start()) {
    auto task = next_task();
    if (!task) return give_up(task.error());
    std::optional<Task>& next = *task;
    if (!next) return;
    start(*std::move(next));
  }
}

Result<std::optional<CommandRun::Task>> CommandRun::next_task() {
  std::optional<Task> task;
  if (!again_.empty()) {
    task = std::move(again_.front());
    again_.pop_front();
  }
  while (!task) {
    DROVER_TRY(auto command, reader_.next());
    if (!command) break;
    DROVER_TRY(const bool is_done, log_ ? log_->done().is_done(*command) : Result<bool>(false));
    last_line_ = command->line;
    if (is_done) continue;
    Task next{{*std::move(command)}, turns_++};
    if (!steering_.is_cancelled(last_line_)) return std::optional(std::move(next));
    next.outcome.kind = Outcome::Kind::kCancelled;
    finish(std::move(next));
  }
  return task;
}

void CommandRun::start(Task task) {
  task.started = false;
  task.uncounted = {};
  auto process = start_process(task);
  if (!process) {
    give_up(process.error());
    return finish(std::move(task));
  }
  starting_.emplace(process->pid, std::move(process->report));
  running_.emplace(process->pid, std::move(task));
}

Result<CommandProcess> CommandRun::start_process(Task& task) {
  const std::string& command = task.outcome.command.text;
  const std::string directory = checkpoint_dir_of(task.outcome);
  const std::optional<ResultFiles>& results = options_.results;
  ::setenv("PARALLEL_SEQ", std::to_string(task.outcome.command.line).c_str(), /*overwrite=*/1);
  if (directory.empty()) {
    DROVER_TRY(task.output, results          ? results->open(task.outcome.command, false)
                            : options_.group ? Collected::make()
                                             : Collected());
    return start_command(launch_, command, task.output);
  }
  // A try that has failed by itself is made again from the beginning.
  if (task.failures > 0 && !task.can_go_on) remove_command_directory(directory);
  const bool is_first_try = task.failures + task.losses == 0;
  DROVER_TRY(const bool goes_on,
             prepare_command_directory(directory, command,
                                       !is_first_try || options_.resume != Resume::kNo));
  DROVER_TRY(task.output, results ? results->open(task.outcome.command, goes_on)
                                  : Collected::in_files(directory + "/stdout",
                                                        directory + "/stderr", goes_on, 0600));
  return start_kept_command(launch_, command, task.output, directory, goes_on);
}

/// Empty without -C.
std::string CommandRun::checkpoint_dir_of(const Outcome& outcome) const {
  const std::string& all = launch_.job.checkpoint_dir;
  return all.empty() ? "" : fmt::format("{}/line-{}", all, outcome.command.line);
}

void CommandRun::wait_for_events() {
  std::vector<pollfd> watched = {{signals_.get(), POLLIN, 0},
                                 {may_start() && !reader_.at_end() ? reader_.fd() : -1, POLLIN, 0},
                                 {steering_.fd(), POLLIN, 0}};
  std::vector<pid_t> reporting;
  for (const auto& [pid, report] : starting_) {
    watched.push_back({report.get(), POLLIN, 0});
    reporting.push_back(pid);
  }
  const bool has_limits = time_limit_.get() || stopping_ > 0;
  ::poll(watched.data(), watched.size(),
         has_limits           ? static_cast<int>(kLimitPeriod.count())
         : progress_.wanted() ? static_cast<int>(kProgressPeriod.count())
                              : -1);
  for (std::size_t i = 0; i < reporting.size(); ++i)
    if (watched[3 + i].revents != 0) take_report(reporting[i]);
  if (watched[1].revents != 0)
    if (const Status read = reader_.read_more(); !read) give_up(read.error());
  if (watched[0].revents != 0) {
    while (next_signal() != 0) {
    }
    reap();
  }
  if (watched[2].revents != 0) steering_.serve(std::bind_front(&CommandRun::steer, this));
  if (has_limits) enforce_limits();
  show_progress();
}

void CommandRun::take_report(pid_t pid) {
  auto starting = starting_.extract(pid);
  if (!starting) return;
  const StartReport report = read_report(starting.mapped());
  if (!report.started) {
    // It would be the same with all others. One that was killed says nothing about them.
    if (!report.words.empty()) give_up(refusal(report.words));
    return;
  }
  if (!report.words.empty() && warnings_.size() < kMostWarnings &&
      warnings_.insert(report.words).second)
    say(report.words);
  Task& task = running_.at(pid);
  task.started = true;
  if (!launch_.job.checkpoint_dir.empty()) task.report = std::move(starting.mapped());
  task.outcome.kind = Outcome::Kind::kInterrupted;  // until it is seen to end by itself
  task.outcome.began = std::chrono::system_clock::now();
  task.began = Steady::now();
}

/// 0 if none is pending.
int CommandRun::next_signal() {
  signalfd_siginfo info{};
  if (::read(signals_.get(), &info, sizeof info) <= 0) return 0;
  const auto signal = static_cast<int>(info.ssi_signo);
  if (signal == SIGTSTP)
    suspend();
  else if (signal != SIGCHLD && interrupted_by_ == 0)
    interrupted_by_ = signal;
  return signal;
}

void CommandRun::reap() {
  int wait_status = 0;
  for (pid_t pid; (pid = ::waitpid(-1, &wait_status, WNOHANG)) > 0;) {
    const auto task = running_.find(pid);
    if (task == running_.end()) continue;  // it was left behind by a command
    if (std::optional<Stop>& stop = task->second.stop)
      stop->wait_status = wait_status;
    else
      ended(pid, wait_status);
  }
  for (auto next = running_.begin(); stopping_ > 0 && next != running_.end();) {
    const auto& [pid, task] = *next++;
    const auto status = task.stop ? task.stop->wait_status : std::nullopt;
    if (status && ::waitpid(-pid, nullptr, WNOHANG) < 0) ended(pid, *status);
  }
}

void CommandRun::ended(pid_t pid, int wait_status) {
  take_report(pid);
  while (next_signal() != 0) {
  }
  // A shutdown signals all processes at once, and a command may answer that with any status. Ctrl-C
  // reaches only this one.
  if (interrupted_by_ != 0 && (wait_status != 0 || interrupted_by_ != SIGINT)) return;
  Task task = std::move(running_.extract(pid).mapped());
  Outcome& outcome = task.outcome;
  const std::optional<Stop> stop = std::exchange(task.stop, std::nullopt);
  if (stop) {
    --stopping_;
    outcome.kind = stop->kind;
  }
  outcome.wait_status = wait_status;
  // One that is killed in the queue, as by moskillall, has failed like one that runs.
  if (!task.started && !stop && WIFSIGNALED(wait_status)) {
    outcome.kind = Outcome::Kind::kFinished;
    if (tries_again(task)) return again_.push_back(std::move(task));
  }
  if (!task.started) return finish(std::move(task));
  outcome.took = Steady::now() - task.began;
  const auto if_unanswered =
      interrupted_by_ == 0 ? IfUnanswered::kWait : IfUnanswered::kTakeForLost;
  const JobEnd end = task.report ? read_last_report(task.report, wait_status)
                                 : end_of_job(launch_.job.run_dir, pid, wait_status, if_unanswered);
  task.can_go_on = end.can_go_on || was_killed(outcome);
  outcome.lost_on = end.lost_on;
  outcome.ran_on = end.ran_on;
  outcome.kind = stop                   ? stop->kind
                 : !end.lost_on.empty() ? Outcome::Kind::kLost
                 : end.can_go_on        ? Outcome::Kind::kInterrupted
                                        : Outcome::Kind::kFinished;
  if (outcome.succeeded()) time_limit_.add_success(outcome.took);
  if (outcome.kind != Outcome::Kind::kInterrupted && outcome.kind != Outcome::Kind::kCancelled &&
      tries_again(task))
    again_.push_back(std::move(task));
  else
    finish(std::move(task));
}

bool CommandRun::tries_again(Task& task) const {
  if (task.outcome.succeeded() || options_.tries == 0) return false;
  const bool free = task.outcome.kind == Outcome::Kind::kLost && ++task.losses <= kFreeLosses;
  if (!free && ++task.failures >= options_.tries) return false;
  task.outcome.kind = Outcome::Kind::kInterrupted;  // if there is no next try
  return true;
}

void CommandRun::finish(Task task) {
  if (task.outcome.began == decltype(task.outcome.began)())
    task.outcome.began = std::chrono::system_clock::now();  // it was ended before its start
  tally_.add(task.outcome);
  if (options_.results) task.output = {};
  const Status passed = output_.add(task.turn, std::move(task.outcome), task.output);
  if (passed) return;
  while (next_signal() != 0) {  // SIGPIPE, which needs no words
  }
  if (interrupted_by_ == 0) give_up(passed.error());
}

/// The output of the others is passed on all the same if the log fails.
Status CommandRun::log_outcome(const Outcome& outcome) {
  const bool over = outcome.is_over() || outcome.kind == Outcome::Kind::kLost;
  if (const Status logged = log_ && over ? log_->add(outcome) : Status{}; !logged) {
    log_.reset();
    say(logged.error().message() + "; logging stopped");
    give_up(refusal(""));
  }
  const std::string directory = checkpoint_dir_of(outcome);
  if (outcome.kind == Outcome::Kind::kFinished && !directory.empty() &&
      (!was_killed(outcome) || checkpoint_numbers(directory).empty()))
    remove_command_directory(directory);
  return {};
}

/// A reader that has stalled, as a pager does, must not keep signals from taking effect.
Status CommandRun::await_room(int fd) {
  constexpr int kLastChanceMs = 1000;
  while (true) {
    std::array<pollfd, 2> watched = {{{fd, POLLOUT, 0}, {signals_.get(), POLLIN, 0}}};
    const int ready =
        ::poll(watched.data(), watched.size(), interrupted_by_ != 0 ? kLastChanceMs : -1);
    if (watched[0].revents != 0) return {};
    if (ready == 0) return Error{EINTR, "output"};
    next_signal();
  }
}

/// Those that run are left to finish.
void CommandRun::give_up(const Error& why) {
  if (!std::exchange(given_up_, true) && !why.what.empty()) say(why.message());
}

void CommandRun::show_progress() {
  const Steady::time_point now = Steady::now();
  if (!progress_.wanted() || now < next_progress_ || interrupted_by_ != 0) return;
  next_progress_ = now + kProgressPeriod;
  progress_.show(tally_.progress(running_.size() - starting_.size(),
                                 std::chrono::duration_cast<std::chrono::seconds>(now - began_)));
}

void CommandRun::signal_all(int signal) const {
  for (const auto& [group, task] : running_) ::kill(-group, signal);
}

/// Ctrl-Z: the terminal tells only this process, which is in a group of its own.
void CommandRun::suspend() {
  progress_.hide();
  signal_all(SIGTSTP);
  const Steady::time_point since = Steady::now();
  ::raise(SIGSTOP);
  for (auto& [pid, task] : running_) task.uncounted += Steady::now() - since;
  signal_all(SIGCONT);
}

/// Ends everything that the running commands have started; a second signal, or the end of the
/// grace, ends it by force.
void CommandRun::interrupt() {
  if (interrupted_by_ != SIGPIPE)
    say(fmt::format("signal {} ({}): stopping", interrupted_by_, ::strsignal(interrupted_by_)));
  signal_all(SIGTERM);
  signal_all(SIGCONT);
  const Steady::time_point deadline = Steady::now() + kGrace;
  while (true) {
    // A group's number is nobody else's before it has been found empty.
    for (auto group = running_.begin(); group != running_.end();) {
      const pid_t pid = (group++)->first;
      pid_t gone = 0;
      while ((gone = ::waitpid(-pid, nullptr, WNOHANG)) > 0) {
      }
      if (gone == 0) continue;
      take_report(pid);
      finish(std::move(running_.extract(pid).mapped()));
    }
    if (running_.empty()) return;
    pollfd pending{signals_.get(), POLLIN, 0};
    ::poll(&pending, 1, static_cast<int>(kProgressPeriod.count()));
    const int signal = next_signal();
    const bool second = signal == SIGINT || signal == SIGTERM || signal == SIGQUIT;
    if (second || Steady::now() >= deadline) signal_all(SIGKILL);
  }
}

namespace {

/// This process is a job as well, one that stays: who ends all jobs ends it, too. It names the
/// nodes that its commands will name, so that a wrong one is refused before anything is run.
Status register_runner(const JobRequest& request) {
  JobRequest own;
  own.run_dir = request.run_dir;
  own.never_automatic = true;
  own.cpu = request.cpu;
  own.only_nodes = request.only_nodes;
  if (!request.node.empty() && request.node != "home") own.only_nodes.push_back(request.node);
  DROVER_CHECK(admit(own, {}));
  return {};
}

/// With --group each command that runs takes two descriptors. Returns the limit as it was.
rlimit raise_file_limit() {
  rlimit before{};
  ::getrlimit(RLIMIT_NOFILE, &before);
  const rlimit raised{before.rlim_max, before.rlim_max};
  ::setrlimit(RLIMIT_NOFILE, &raised);
  return before;
}

Result<int> prepare_and_run(JobRequest request, const BatchOptions& options,
                            const std::string& mosrun) {
  std::optional<Claim> claim;
  if (!request.checkpoint_dir.empty()) {
    DROVER_TRY(claim, claim_directory(request, Purpose::kStart));
  }
  std::optional<JobLog> log;
  if (!options.joblog.empty()) {
    DROVER_TRY(log, JobLog::open(options.joblog, options.resume));
  }
  if (log && log->is_file(options.path))
    return invalid_input("--joblog: same file as the command file");
  std::size_t total = 0, final_line = 0;
  const auto count = [&](const FileCommand& command) -> Status {
    DROVER_TRY(const bool is_done, log ? log->done().is_done(command) : Result<bool>(false));
    if (!is_done) ++total;
    final_line = command.line;
    return {};
  };
  DROVER_TRY(CommandReader reader, CommandReader::open(options.path, count));
  if (log) DROVER_CHECK(log->done().end_of_file());
  DROVER_CHECK(register_runner(request));
  if (log) DROVER_CHECK(log->begin());
  const auto known = reader.checked() ? std::optional(total) : std::nullopt;
  return CommandRun({request, mosrun, {}, raise_file_limit()}, options, std::move(reader),
                    std::move(log), known, known ? final_line : SIZE_MAX)
      .run();
}

}  // namespace

int run_command_file(const JobRequest& request, const BatchOptions& options,
                     const std::string& mosrun) {
  const auto status = prepare_and_run(request, options, mosrun);
  if (status) return *status;
  say(status.error().message());
  return 1;
}

}  // namespace drover::mosrun
