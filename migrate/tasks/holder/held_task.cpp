#include "migrate/tasks/holder/held_task.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <thread>

#include "common/foreign_words.h"
#include "common/log.h"
#include "common/placement/seconds.h"
#include "common/process/proc_stat.h"
#include "common/text.h"
#include "migrate/process_holder.h"

namespace drover::tasks {
namespace {

/// For the descendants of the task with that count: numbers that no other task has, and that home
/// does not give out soon. Each lap through the range is shifted against the one before. The
/// step is odd, since programs spread over files by the low bits of their pid, as ccache does.
std::uint32_t pids_for_task(std::uint64_t count, pid_t own) {
  constexpr std::uint64_t kKernelsLimit = 4 << 20, kRange = kKernelsLimit / 4 - 37;
  const std::uint64_t opposite =
      own < static_cast<pid_t>(kKernelsLimit / 2) ? kKernelsLimit / 2 : 0;
  return opposite + kKernelsLimit / 8 + count * (kPidsOfTask + 37) % kRange;
}

bool is_readable_within(const LocalSocket& socket, std::chrono::milliseconds time) {
  pollfd wait{socket.fd(), POLLIN, 0};
  return ::poll(&wait, 1, static_cast<int>(time.count())) > 0;
}

std::string cause_word(wire::Cause cause) {
  std::string word = wire::Cause_Name(cause);
  for (char& letter : word) letter = static_cast<char>(std::tolower(letter));
  return word;
}

/// `node`: that the task was meant for, or empty.
std::string why_no_slot(Reason reason, const std::string& node) {
  if (reason == Reason::kLinkBound)
    return "it would wait for the link longer than for a CPU at home";
  return node.empty() ? "no node that takes tasks had more CPU time to offer than home"
                      : node + " has no room, or has just refused or lost a task";
}

/// Nothing if the end tells nothing of the program. `recurs`: an earlier attempt of its process
/// was discarded for the same reason.
std::optional<TaskAccounts::End> end_of(const wire::Outcome& outcome, bool recurs) {
  using End = TaskAccounts::End;
  if (!outcome.has_discard()) return End::kCommitted;
  switch (outcome.discard().cause()) {
    case wire::NODE:
    case wire::RECALLED:
      return std::nullopt;
    case wire::CONFLICT:
    case wire::TIMER:
      return recurs ? End::kUnfit : End::kConflict;
    case wire::STATUS:
      return End::kFailed;
    case wire::LINK:
      return End::kLink;
    case wire::TIME:
      return End::kTooLong;
    case wire::NESTED:
      return End::kNested;
    case wire::IDLE:
      return End::kIdle;
    default:
      return End::kUnfit;
  }
}

}  // namespace

void HeldTask::run() {
  const std::optional<int> wait_status = process_.is_fresh() ? try_as_task() : std::nullopt;
  description_.descriptors.clear();
  control::Event event;
  {
    std::unique_lock lock(holding_.mutex);
    const bool is_interrupted = process_.ending_signal() != 0 || process_.terminating_signals() > 0;
    if (!wait_status && kind_ && !has_room_ && !is_nested_ && !is_watched_ && !is_interrupted)
      await_room(Attempt::kNoTask, lock);
    const std::lock_guard other(holding_.processes_mutex);
    holding_.held.erase(candidate_.pid);
    if (!wait_status && !is_nested_) holding_.processes.note_ordinary(candidate_.pid, kind_);
    if (!wait_status && is_nested_) holding_.processes.note_nested(candidate_.pid, kind_);
    if (!wait_status && kind_ && holding_.kinds.is_brief(*kind_)) event.set_brief(candidate_.pid);
  }
  if (event.has_brief()) send_local(holding_.migrated, event);
  finish(wait_status);
}

/// `wait_status`: of a task that has taken effect.
void HeldTask::finish(std::optional<int> wait_status) {
  if (wait_status) return process_.end_with(*wait_status);
  if (discarded_ && interruption_.survives(*discarded_))
    return interruption_.release_survivor([this] { return holding_.is_ending.load(); });
  if (discarded_ && process_.ending_signal() != 0) {
    if (const auto line = interruption_.warning(*discarded_, candidate_.command); !line.empty())
      process_.complain(line);
  } else if (discarded_ && interruption_.is_orphan() && !process_.fatal_signal({})) {
    tell_user("not started again, since its parent has gone or is ending: " +
              discarded_->discard().why());
    return process_.end_with(SIGKILL);
  }
  process_.release();
}

void HeldTask::tell_user(const std::string& words) {
  process_.complain(
      fmt::format("drover: {} ({}): {}\n", candidate_.pid, plain_words(candidate_.command), words));
}

/// Gives the wait status of a task that has taken effect.
std::optional<int> HeldTask::try_as_task() {
  kind_ = ProgramKey::of(candidate_.job->uid(), candidate_.command, arguments_of(candidate_.pid));
  if (is_recipe_ || candidate_.job->mode() == control::ALL) kind_->exact = 0;
  std::unique_lock lock(holding_.processes_mutex);
  Status may = check_kind();
  is_nested_ = !may && holding_.kinds.is_nested(*kind_);
  lock.unlock();
  if (may) may = describe();
  if (!may) return decline(may.error()), std::nullopt;
  for (std::set<std::string> reasons; reasons.size() < kMostAttempts;) {
    const auto place = take_place(/*is_retry=*/!reasons.empty());
    if (!place) return decline(place.error()), std::nullopt;
    const std::string& node = *place;
    began_ = Clock::now();
    report(node, nullptr);
    const wire::Outcome outcome = attempt(node);
    const bool is_interrupted = process_.ending_signal() != 0;
    if (outcome.discard().cause() == wire::STATUS && !is_watched_ && !is_interrupted) {
      const std::lock_guard other(holding_.processes_mutex);
      watch_second_run(std::nullopt, outcome.discard().why());
    }
    const bool recurs = !reasons.insert(outcome.discard().why()).second;
    account(outcome, recurs);
    report(node, &outcome);
    if (!outcome.failure().empty()) return W_EXITCODE(kCommitFailedStatus, 0);
    if (!outcome.has_discard()) return outcome.wait_status();
    discarded_ = outcome;
    const wire::Cause cause = outcome.discard().cause();
    is_nested_ = cause == wire::NESTED;
    // If the command runs at home, its time limit must not count the link delays of its children.
    if (cause == wire::TIMER) {
      const std::lock_guard other(holding_.processes_mutex);
      holding_.processes.forbid_tasks(candidate_.pid);
    }
    const bool may_pass = cause == wire::CONFLICT || cause == wire::NODE || cause == wire::TIMER;
    if (!may_pass || is_interrupted || process_.terminating_signals() > 0 || recurs ||
        interruption_.is_orphan())
      break;
  }
  return std::nullopt;
}

/// With Holding::processes_mutex.
Status HeldTask::check_kind() const {
  if (!holding_.failures.allows(candidate_.job->outermost_job(), *kind_, Clock::now())) {
    holding_.processes.forbid_tasks(candidate_.pid);
    return Why(Reason::kKindFailed).as_error(ErrorKind::kRefused);
  }
  if (candidate_.job->mode() == control::ALL || holding_.kinds.is_worth_trying(*kind_)) return {};
  return Why(Reason::kKindUnfit).as_error(ErrorKind::kRefused);
}

/// With Holding::processes_mutex.
std::uint64_t HeldTask::cpu_limit_ns() const {
  return holding_.kinds.cpu_limit(*kind_) / std::chrono::nanoseconds(1);
}

// A recipe that runs a build tool is a parent of tasks, since within a task that gets no token.
Status HeldTask::describe() {
  DROVER_TRY(description_, describe_process(process_.process(), candidate_.job->uid()));
  std::string& nodes = *description_.order.mutable_job_nodes() = candidate_.job->run_on();
  for (const std::string& node : candidate_.job->only_nodes()) nodes += " " + node;
  description_.order.set_kind(kind_->program);
  process_.set_start(start());
  interruption_.set_parent(parent());
  start().set_is_recipe(is_recipe_);
  if (is_recipe_) *start().mutable_build_tool() = executable_of(candidate_.parent);
  for (const std::string& name : candidate_.job->parents()) start().add_build_tool_names(name);
  for (const std::string& name : split_words(exceptions::kBuildRecipe.programs))
    start().add_build_tool_names(name);
  return {};
}

// The first process of a job, such as a line of mosrun -S, has a parent outside of the job.
Interruption::Parent HeldTask::parent() {
  if (candidate_.parent == 0) {
    const auto stat = ProcStat::read(start().parent());
    return {start().parent(), stat && stat->command() == "mosrun", false};
  }
  const std::string& command = candidate_.parent_command;
  return {candidate_.parent, std::ranges::count(candidate_.job->parents(), command) > 0,
          exceptions::kInterruptedMake.has_program(command)};
}

void HeldTask::decline(const Error& why) const {
  control::Event event;
  event.mutable_declined()->set_job(candidate_.job->job());
  event.mutable_declined()->set_why(candidate_.command + ": " + why.message());
  event.mutable_declined()->set_code(std::string(reason_name(why.reason)));
  const std::string said = candidate_.job->job() + why.message();
  if (const std::lock_guard lock(holding_.mutex);
      std::exchange(holding_.last_declined, said) == said)
    return;
  send_local(holding_.migrated, event);
}

/// With Holding::processes_mutex.
TaskWish HeldTask::wish() const {
  const control::AddJob& job = *candidate_.job;
  return {job.job(),
          {job.only_nodes().begin(), job.only_nodes().end()},
          candidate_.node,
          job.mode() == control::ALL,
          job.memory_bytes(),
          holding_.processes.ordinary_beside(candidate_),
          holding_.processes.ordinary_of_others(candidate_),
          /*waiting=*/0,
          !candidate_.node.empty() && job.run_on().empty() && job.memory_bytes() > 0};
}

/// An error says why it is to stay.
Result<std::string> HeldTask::take_place(bool is_retry) {
  std::unique_lock lock(holding_.mutex);
  const TaskSlots::Choice choice = await_room(is_retry ? Attempt::kRetry : Attempt::kFirst, lock);
  std::unique_lock other(holding_.processes_mutex);
  const TaskDemand demand = holding_.kinds.demand(*kind_);
  start().set_most_cpu_ns(cpu_limit_ns());
  // At once, or all of a burst would find home idle.
  is_nested_ = choice.node.empty() && holding_.kinds.is_nested(*kind_);
  if (choice.node.empty() && !is_nested_) holding_.processes.note_ordinary(candidate_.pid, kind_);
  other.unlock();
  has_room_ = choice.node.empty();
  if (choice.node.empty())
    return refusal(why_no_slot(choice.reason, candidate_.node), choice.reason);
  holding_.slots.begin(candidate_.pid, choice.node, demand, candidate_.job->memory_bytes());
  start().set_first_child_pid(pids_for_task(holding_.started_tasks++, candidate_.pid));
  return choice.node;
}

/// `lock` has Holding::mutex. A signal or a recall ends the wait, without a node.
TaskSlots::Choice HeldTask::await_room(Attempt attempt, std::unique_lock<std::mutex>& lock) {
  const auto& recalled = holding_.held[candidate_.pid];
  const auto turn =
      holding_.waiting.emplace(holding_.waiting.end(), candidate_.pid, Clock::now() + kLongestLag);
  const bool must_leave = candidate_.job->mode() == control::ALL || !candidate_.node.empty();
  TaskSlots::Choice choice;
  for (;;) {
    interruption_.note_look();
    const auto signals = process_.process().pending_signals();
    choice = {"", Reason::kNoTask};
    if (!signals || !signals->empty() || recalled || holding_.is_ending) break;
    std::unique_lock other(holding_.processes_mutex);
    const bool may_be_task =
        attempt == Attempt::kRetry || (attempt == Attempt::kFirst && check_kind());
    const bool is_parent = holding_.kinds.is_nested(*kind_);
    if (!may_be_task && (must_leave || is_parent || holding_.kinds.is_brief(*kind_))) break;
    TaskWish wished = wish();
    wished.waiting = static_cast<int>(holding_.waiting.size()) - 1;
    const TaskDemand demand = holding_.kinds.demand(*kind_);
    choice = holding_.slots.choose(wished, demand, Clock::now());
    other.unlock();
    if (!may_be_task) choice = {"", Reason::kNoTask, choice.is_pending};
    const bool has_turn =
        is_parent || !candidate_.job->waits_for_places() || Clock::now() >= turn->starts_at;
    if (!choice.is_pending || (!must_leave && has_turn)) break;
    if (!std::exchange(waits_, true)) say_that_it_waits(demand);
    turn->changed.wait_for(lock, kLookPeriod / (turn == holding_.waiting.begin() ? 5 : 1));
  }
  holding_.waiting.erase(turn);
  if (!std::exchange(waits_, false)) return choice;
  if (!holding_.waiting.empty()) holding_.waiting.front().changed.notify_one();
  control::Event event;
  event.set_goes_on(candidate_.pid);
  send_local(holding_.migrated, event);
  return choice;
}

void HeldTask::say_that_it_waits(const TaskDemand& demand) const {
  control::Event event;
  event.mutable_waits()->set_pid(candidate_.pid);
  event.mutable_waits()->set_peak_bytes(demand.memory_bytes);
  event.mutable_waits()->set_is_recipe(is_recipe_);
  event.mutable_waits()->set_held_ns((Clock::now() - caught_) / std::chrono::nanoseconds(1));
  send_local(holding_.migrated, event);
}

wire::Outcome HeldTask::attempt(const std::string& node) {
  description_.order.set_node(node);
  is_sent_ = false;
  if (!interruption_.watch_make(holding_.makes))
    return discarded(wire::RECALLED, "its make cannot be traced");
  auto socket = holding_.agents.hand_over(description_);
  if (!socket) return discarded(wire::NODE, socket.error().within("task-agent").message());
  const auto agent = std::make_shared<LocalSocket>(*std::move(socket));
  for (;;) {
    const bool has_news = is_readable_within(*agent, time_to_next_look());
    if (const MaybeDiscard discard = look(*agent))
      return discarded(discard->cause(), discard->why());
    if (!has_news) {
      raise_limit(*agent);
      continue;
    }
    const auto message = receive_local<wire::ToHolder>(*agent);
    if (message && message->is_sent()) {
      is_sent_ = true;
      continue;
    }
    if (message && message->leads_group()) {
      if (const Status led = process_.lead_group(); !led)
        return discarded(wire::PROCESS, led.error().message());
      start().set_group(candidate_.pid);
      continue;
    }
    if (message && message->has_delivery()) {
      interruption_.note_delivery(message->delivery());
      continue;
    }
    if (message && message->has_unread_stream()) {
      wire::ToAgent order;
      order.mutable_for_host()->set_unread_stream(message->unread_stream());
      send_local(*agent, order);
      continue;
    }
    if (message && message->has_activity()) {
      report_activity(message->activity());
      continue;
    }
    if (message && message->has_progress()) {
      if (auto outcome = judge_progress(message->progress())) return *std::move(outcome);
      continue;
    }
    if (message && message->has_ended()) return commit(*agent, message->ended());
    if (message && message->verdict().has_discard()) return message->verdict();
    if (!message || !message->wants_channel())
      return discarded(wire::RECALLED, "its agent has died");
    request_channel(node, agent);
  }
}

/// All threads look at the same moments, which spares wake-ups.
std::chrono::milliseconds HeldTask::time_to_next_look() {
  return std::chrono::ceil<std::chrono::milliseconds>(
      kLookPeriod - Clock::now().time_since_epoch() % kLookPeriod);
}

MaybeDiscard HeldTask::look(LocalSocket& agent) {
  if (holding_.is_ending) return discard_for(wire::RECALLED, "migrated has stopped");
  if (const std::lock_guard lock(holding_.mutex); const auto& why = holding_.held[candidate_.pid])
    return discard_for(wire::RECALLED, *why);
  interruption_.note_look();
  auto signals = process_.take_signals();
  if (!signals) return discard_for(wire::SIGNAL, signals.error().message());
  if (interruption_.is_make_ending() && !std::exchange(knows_of_makes_end_, true)) {
    wire::ToAgent message;
    message.mutable_for_host()->set_make_is_ending(true);
    send_local(agent, message);
  }
  for (const wire::Signal& signal : *signals) {
    interruption_.note_taken(signal.number(), Clock::now() - began_);
    wire::ToAgent message;
    *message.mutable_for_host()->mutable_signal() = signal;
    send_local(agent, message);
  }
  if (is_sent_) interruption_.note_forwarded();
  const Status added = Clock::now() - began_ >= kWitnessAfter ? process_.add_witness() : Status{};
  return added ? MaybeDiscard() : discard_for(wire::SIGNAL, added.error().message());
}

/// The task mostly waits for the link. Gives a discard if it is better off at home.
std::optional<wire::Outcome> HeldTask::judge_progress(const wire::Progress& progress) {
  if (interruption_.is_interrupted()) {
    // The task still runs, and the signal may be on its way.
    if (!progress.has_outlived_signals()) return std::nullopt;
    wire::Outcome outcome =
        discarded(wire::SIGNAL, "it was interrupted, and its changes wait for the link");
    outcome.mutable_reaction()->set_has_saved(progress.outlived_signals() > 0);
    return interruption_.is_awaited(outcome) ? std::nullopt : std::optional(outcome);
  }
  if (interruption_.is_orphan()) return std::nullopt;
  const std::lock_guard lock(holding_.mutex), other(holding_.processes_mutex);
  if (!holding_.slots.has_lost(
          candidate_.pid, wish(),
          {seconds_of_ns(progress.cpu_ns()), seconds_of_ns(progress.waited_ns()),
           static_cast<double>(progress.bytes())}))
    return std::nullopt;
  // The tasks that are judged next must see both its places as they will be.
  holding_.slots.end(candidate_.pid, /*has_node_failed=*/false, Clock::now());
  holding_.processes.note_ordinary(candidate_.pid, kind_);
  wire::Outcome outcome =
      discarded(wire::LINK, "it waits for the link longer than for a CPU at home");
  outcome.set_cpu_ns(progress.cpu_ns());
  outcome.set_link_bytes(progress.bytes());
  return outcome;
}

/// Others of its kind may have ended meanwhile. An orphan has no limit, since it has no second run.
void HeldTask::raise_limit(LocalSocket& agent) {
  const bool is_orphan = interruption_.is_orphan();
  std::unique_lock lock(holding_.processes_mutex);
  const std::uint64_t limit_ns = is_orphan ? INT64_MAX : cpu_limit_ns();
  lock.unlock();
  if (!is_sent_ || limit_ns <= start().most_cpu_ns()) return;
  start().set_most_cpu_ns(limit_ns);
  wire::ToAgent message;
  message.mutable_for_host()->set_most_cpu_ns(limit_ns);
  send_local(agent, message);
}

void HeldTask::request_channel(const std::string& node, const std::shared_ptr<LocalSocket>& agent) {
  control::Event event;
  control::WantChannel& request = *event.mutable_want_channel();
  request.set_node(node);
  request.set_uid(description_.ids[0]);
  request.set_gid(description_.ids[1]);
  {
    const std::lock_guard lock(holding_.mutex);
    request.set_request(++holding_.last_request);
    holding_.requests[request.request()] = agent;
  }
  static_cast<void>(holding_.migrated.send(encode_message(event), {}, kForever));
}

MaybeDiscard HeldTask::judge_failure(LocalSocket& agent, int wait_status) {
  for (;; std::this_thread::sleep_for(kLookPeriod / 10)) {
    if (MaybeDiscard discard = look(agent);
        discard || process_.terminating_signals() > 0 || interruption_.is_orphan())
      return discard;
    const std::lock_guard lock(holding_.processes_mutex);
    const auto verdict =
        holding_.failures.judge(candidate_.job->outermost_job(), *kind_, wait_status, Clock::now());
    if (verdict == Failures::Verdict::kCommit) return std::nullopt;
    if (verdict == Failures::Verdict::kWait) continue;
    const auto why = fmt::format("it has exited with status {}", WEXITSTATUS(wait_status));
    watch_second_run(wait_status, why);
    return discard_for(wire::STATUS, why);
  }
}

/// With Holding::processes_mutex. Home may be slower than the node, and crowded.
void HeldTask::watch_second_run(std::optional<int> wait_status, const std::string& why) {
  const auto due = Clock::now() + 4 * (Clock::now() - began_) + std::chrono::seconds(2);
  holding_.failures.begin(candidate_.pid,
                          {candidate_.job->outermost_job(), *kind_, wait_status, why, due});
  holding_.processes.forbid_tasks(candidate_.pid);
  is_watched_ = true;
}

wire::Outcome HeldTask::commit(LocalSocket& agent, const wire::Outcome& ended) {
  const bool has_failed = ended.wait_status() != 0 && ended.signals() == 0;
  MaybeDiscard discard = has_failed ? judge_failure(agent, ended.wait_status()) : std::nullopt;
  if (!discard) discard = permit_commit(agent, ended);
  wire::Outcome verdict = discard ? ended : await_verdict(agent, ended);
  if (discard) *verdict.mutable_discard() = *discard;
  if (verdict.has_discard()) process_.cancel_commit();
  return verdict;
}

MaybeDiscard HeldTask::permit_commit(LocalSocket& agent, const wire::Outcome& ended) {
  if (const Status begun = process_.begin_commit(); !begun)
    return discard_for(wire::SIGNAL, begun.error().message());
  if (MaybeDiscard discard = interruption_.check(ended)) return discard;
  wire::ToAgent permission;
  permission.set_may_commit(true);
  if (interruption_.is_interrupted() ? !interruption_.is_awaited(ended) : interruption_.is_orphan())
    permission.set_protected_since_ns(interruption_.earliest_ns());
  if (send_local(agent, permission)) return std::nullopt;
  return discard_for(wire::RECALLED, "its agent has died");
}

// The agent may be waiting for a reader of the output. A process that is to die does not wait for
// that, and one that has died on the node only for a moment.
wire::Outcome HeldTask::await_verdict(LocalSocket& agent, const wire::Outcome& ended) {
  const auto deadline = Clock::now() + Interruption::kMostDelay;
  std::optional<int> fatal;
  const auto await_message = [&] {
    wire::ToAgent order;
    order.set_gives_up(true);
    if (fatal) send_local(agent, order);
    while (!is_readable_within(agent, kLookPeriod)) {
      if (fatal) continue;
      fatal = process_.fatal_signal(interruption_.survived_signals());
      if (!fatal && WIFSIGNALED(ended.wait_status()) && Clock::now() >= deadline)
        fatal = WTERMSIG(ended.wait_status());
      if (fatal) send_local(agent, order);
    }
    return receive_local<wire::ToHolder>(agent);
  };
  auto message = await_message();
  if (message && message->wants_targets()) {
    wire::ToAgent answer;
    *answer.mutable_targets() = interruption_.targets();
    if (!send_local(agent, answer)) ::shutdown(agent.fd(), SHUT_WR);
    message = await_message();
  }
  wire::Outcome verdict = message ? message->verdict() : ended;
  if (!message) {
    verdict.set_failure("its agent has died");
    process_.complain(fmt::format("drover: {}: cannot complete the task's changes: {}\n",
                                  candidate_.pid, verdict.failure()));
  }
  if (verdict.is_output_cut()) verdict.set_wait_status(fatal.value_or(SIGKILL));
  return verdict;
}

void HeldTask::account(const wire::Outcome& outcome, bool recurs) {
  const std::lock_guard lock(holding_.mutex), other(holding_.processes_mutex);
  const bool has_node_failed = outcome.has_discard() && outcome.discard().cause() == wire::NODE;
  holding_.slots.end(candidate_.pid, has_node_failed, Clock::now());
  if (!holding_.waiting.empty()) holding_.waiting.front().changed.notify_one();
  const auto end = end_of(outcome, recurs);
  // An interrupted run says nothing about its kind.
  if (!end || candidate_.job->mode() != control::AUTO || process_.ending_signal() != 0) return;
  holding_.kinds.add_task(
      *kind_, {*end, TaskAccounts::Seconds(seconds_of_ns(outcome.cpu_ns())), Clock::now() - began_,
               static_cast<double>(outcome.bytes()), static_cast<double>(outcome.link_bytes()),
               outcome.peak_bytes()});
}

void HeldTask::report_activity(const wire::Activity& activity) const {
  control::Event event;
  control::TaskUse& use = *event.mutable_task_use();
  use.set_pid(candidate_.pid);
  use.set_cpu_ns(activity.cpu_ns());
  use.set_rss_bytes(activity.rss_bytes());
  *use.mutable_programs() = activity.programs();
  send_local(holding_.migrated, event);
}

/// Without an outcome it has started.
void HeldTask::report(const std::string& node, const wire::Outcome* outcome) const {
  control::Event event;
  control::Task& task = *event.mutable_task();
  task.set_job(candidate_.job->job());
  task.set_pid(candidate_.pid);
  task.set_uid(candidate_.job->uid());
  task.set_command(candidate_.command);
  task.set_node(node);
  if (outcome != nullptr) {
    std::string words = fmt::format("committed after {} round trips", outcome->round_trips());
    task.set_state(control::Task::COMMITTED);
    if (!outcome->failure().empty()) {
      task.set_state(control::Task::FAILED);
      task.set_why(outcome->failure());
      words = "failed: " + task.why();
    } else if (outcome->has_discard()) {
      task.set_state(control::Task::DISCARDED);
      task.set_cause(cause_word(outcome->discard().cause()));
      task.set_why(outcome->discard().why());
      task.set_is_second_run_watched(is_watched_);
      words = fmt::format("discarded ({}): {}", task.cause(), task.why());
    }
    task.set_cpu_ns(outcome->cpu_ns());
    task.set_system_ns(outcome->system_ns());
    task.set_bytes(outcome->bytes());
    task.set_exceptions(outcome->exceptions() | (is_recipe_ ? exceptions::kBuildRecipe.bit : 0) |
                        (interruption_.is_make_ending() ? exceptions::kInterruptedMake.bit : 0));
    task.set_elapsed_ns((Clock::now() - began_) / std::chrono::nanoseconds(1));
    log_info("task {} ({}) on {}: {}", task.pid(), task.command(), node, words);
  }
  send_local(holding_.migrated, event);
}

}  // namespace drover::tasks
