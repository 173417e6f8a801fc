#include "loadd/simulation/replayed_home.h"

#include <algorithm>
#include <cmath>

namespace drover {
namespace {

constexpr uid_t kReplayingUser = 1000;
constexpr std::uint64_t kStepsOfPeriod = 100, kStepsOfGlance = 20;
/// As in LoadDaemon: seconds after a start for which lists are taken between the periods.
constexpr double kGlancesFor = 5;
/// For a CPU second of a program that is loading its libraries, as Python does.
constexpr double kTransfersWhenLoading = 1000;

std::uint64_t as_ns(double seconds) { return static_cast<std::uint64_t>(seconds * 1e9); }

}  // namespace

ReplayedHome::ReplayedHome(const ReplayCluster& cluster, const PlacementSettings& settings,
                           std::uint64_t seed)
    : world_(cluster),
      round_trip_(cluster.round_trip),
      scheduler_({ReplayWorld::name(0), {"lab"}}, settings, seed,
                 [this](pid_t pid) { return find(pid) != nullptr; }) {}

Result<ReplayedHome::Outcome> ReplayedHome::run(const Trace& trace, int copies) {
  constexpr double kMostSeconds = 20'000;
  for (std::uint64_t i = 0; i < 3 * kStepsOfPeriod; ++i) step();
  outcome_ = {};
  const double began = now();
  const auto size = static_cast<pid_t>(trace.processes.size());
  std::vector<ReplayedJob> jobs(static_cast<std::size_t>(copies), ReplayedJob(trace));
  std::vector<bool> is_born(jobs.size() * trace.processes.size());
  const pid_t first = std::exchange(next_pid_, next_pid_ + copies * size);
  for (; !std::ranges::all_of(jobs, &ReplayedJob::has_ended); step()) {
    if (now() - began > kMostSeconds) return refusal("the trace does not end");
    for (ReplayedJob& job : jobs) job.advance();
    std::erase_if(processes_, [this](const Process& process) {
      if (process.job->state(process.number) != ReplayedJob::State::kEnded) return false;
      end(process);
      return true;
    });
    for (std::size_t i = 0; i < is_born.size(); ++i) {
      ReplayedJob& job = jobs[i / trace.processes.size()];
      const std::size_t number = i % trace.processes.size();
      if (is_born[i] || job.state(number) == ReplayedJob::State::kUnborn) continue;
      is_born[i] = true;
      const TracedProcess& traced = trace.processes[number];
      const pid_t root = first + static_cast<pid_t>(i - number);
      start({root + static_cast<pid_t>(number),
             traced.parent ? root + static_cast<pid_t>(*traced.parent) : 0, &traced, &job, number,
             std::to_string(root)},
            trace);
    }
  }
  outcome_.seconds = now() - began;
  return outcome_;
}

void ReplayedHome::step() {
  if (steps_ % kStepsOfPeriod == 0)
    each_period();
  else if (steps_ % kStepsOfGlance == 0 && now() - last_start_ < kGlancesFor)
    execute(scheduler_.take_glance(clock(), list(), {}, nodes_));
  world_.step(processes_);
  ++steps_;
  for (Process& process : processes_)
    if (const auto& move = process.move; move && move->at_home + move->on_node + move->bytes <= 0)
      end_move(process, /*is_cancelled=*/false);
}

void ReplayedHome::start(Process process, const Trace& trace) {
  last_start_ = now();
  const TracedProcess& traced = *process.traced;
  if (traced.is_command) {
    Command& command = commands_[process.pid];
    command = {ProgramKey::of(kReplayingUser, traced.program, ""), now()};
    command.is_recipe = trace.processes[traced.parent.value_or(0)].program != "xargs";
    const TaskDemand demand = task_accounts_.demand(command.key);
    const std::string node = task_accounts_.is_worth_trying(command.key)
                                 ? slots_.choose(wish_of(process), demand, clock()).node
                                 : "";
    command.is_ordinary = node.empty();
    if (!node.empty()) {
      slots_.begin(process.pid, node, demand);
      process.is_task = true;
      process.where = std::stoul(node.substr(1)) - 1;
      process.starts_in = TaskAccounts::kCostOfTask.count() + 2 * round_trip_;
    }
  }
  processes_.push_back(process);
  const ProgramHistory::Program program(kReplayingUser, traced.program);
  if (process.is_task || !std::ranges::binary_search(scheduler_.placed_at_exec(), program) ||
      (traced.parent && trace.processes[*traced.parent].program == traced.program))
    return;
  local::JobList executed;
  *executed.add_jobs() = describe(process);
  for (const Process& other : processes_)
    if (other.is_task) ++(*executed.mutable_tasks())[ReplayWorld::name(other.where)];
  execute(scheduler_.take_execs(clock(), executed, nodes_));
}

void ReplayedHome::end(const Process& process) {
  if (const auto order = orders_.extract(process.pid))
    scheduler_.move_ended(clock(), order.mapped(), process_gone("the process has exited"));
  if (process.is_task) {
    end_task(process, TaskAccounts::End::kCommitted);
    ++outcome_.tasks;
  } else if (process.moves > 0) {
    (*ended_.add_jobs() = describe(process)).set_state("ended");
  }
  if (const auto command = commands_.extract(process.pid); command && command.mapped().is_ordinary)
    task_accounts_.add_ordinary_run(command.mapped().key,
                                    TaskAccounts::Seconds(now() - command.mapped().began));
}

// What the other nodes say arrives a period late.
void ReplayedHome::each_period() {
  scheduler_.balancer().costs().take_links(clock(), world_.measure_links());
  const std::vector<KnownNode> latest = world_.measure_nodes(processes_);
  nodes_ = next_nodes_.empty() ? latest : next_nodes_;
  for (KnownNode& node : nodes_) node.age = std::chrono::seconds(1);
  nodes_[0] = latest[0];
  next_nodes_ = latest;
  execute(scheduler_.take_period(clock(), list(), {}, nodes_).orders);

  local::TakeSlots request;
  *request.mutable_learned() = task_records_.take_changed();
  *request.mutable_tasks() = slots_.link_load().to_message();
  slots_.update(scheduler_.take_slots(clock(), request, nodes_));
  for (Process& process : processes_)
    if (process.is_task && process.works()) judge_task(process);
}

void ReplayedHome::execute(const Scheduler::Orders& orders) {
  for (const MoveOrder& order : orders) {
    Process& process = *find(order.pid);
    if (order.cancels) {
      end_move(process, /*is_cancelled=*/true);
      continue;
    }
    const std::size_t target = order.target == "home" ? 0 : std::stoul(order.target.substr(1)) - 1;
    world_.begin_move(process, target, order.at_once || order.at_exec);
    orders_[order.pid] = order;
  }
}

void ReplayedHome::end_move(Process& process, bool is_cancelled) {
  const std::optional<ReplayWorld::Move> move = std::exchange(process.move, std::nullopt);
  const auto order = orders_.extract(process.pid);
  if (!move || !order) return;
  process.moved_at = now();
  if (is_cancelled)
    return scheduler_.move_ended(clock(), order.mapped(), refusal("the move was cancelled"));
  process.where = move->target;
  ++process.moves;
  ++outcome_.moves;
  last_start_ = now();
  scheduler_.move_ended(clock(), order.mapped(), move->figures);
}

void ReplayedHome::judge_task(Process& process) {
  Command& command = commands_[process.pid];
  const bool is_too_long =
      process.cpu_away > task_accounts_.cpu_limit(command.key, command.is_recipe).count();
  if (!is_too_long && (process.waited == 0 ||
                       !slots_.has_lost(process.pid, wish_of(process),
                                        {process.cpu_away, process.waited, process.link_bytes})))
    return;
  end_task(process, is_too_long ? TaskAccounts::End::kTooLong : TaskAccounts::End::kLink);
  command.is_ordinary = true;
  process.job->undo(process.number);
  process = {process.pid, process.parent, process.traced,
             process.job, process.number, process.job_id};
  last_start_ = now();
}

void ReplayedHome::end_task(const Process& process, TaskAccounts::End end) {
  using Seconds = TaskAccounts::Seconds;
  const Command& command = commands_[process.pid];
  slots_.end(process.pid, /*has_node_failed=*/false, clock());
  task_accounts_.add_task(command.key,
                          {end, Seconds(process.cpu_away), Seconds(now() - command.began),
                           process.link_bytes, process.link_bytes});
}

TaskWish ReplayedHome::wish_of(const Process& process) const {
  TaskWish wish{process.job_id};
  for (const Process& other : processes_) {
    const auto command = commands_.find(other.pid);
    if (command == commands_.end() || !command->second.is_ordinary) continue;
    if (other.job == process.job)
      ++wish.at_home;
    else if (now() - command->second.began < 2)
      ++wish.others_lately;
  }
  return wish;
}

local::JobList ReplayedHome::list() {
  local::JobList list = std::exchange(ended_, {});
  for (const Process& process : processes_) *list.add_jobs() = describe(process);
  return list;
}

/// Says what migrated would.
local::Job ReplayedHome::describe(const Process& process) const {
  const TracedProcess& traced = *process.traced;
  const bool is_away = process.where != 0;
  local::Job out;
  out.set_pid(process.pid);
  out.set_started_by(process.parent);
  if (process.parent == 0) out.set_job(process.job_id);
  out.set_root_job(process.job_id);
  out.set_uid(kReplayingUser);
  out.set_command(traced.program);
  out.set_home(ReplayWorld::name(0));
  out.set_where(ReplayWorld::name(process.where));
  out.set_state(process.is_task ? "task"
                : process.move  ? (is_away ? "hopping" : "leaving")
                : is_away       ? "away"
                                : "home");
  if (process.is_task) return out;
  out.set_threads(static_cast<std::uint32_t>(traced.threads));
  out.set_runnable(!is_away && process.works());
  out.set_cpu_home_ns(as_ns(process.cpu_home));
  out.set_cpu_away_ns(as_ns(process.cpu_away));
  out.set_deputy_cpu_ns(as_ns(process.deputy));
  out.set_moves(process.moves);
  out.set_rss_bytes(static_cast<std::uint64_t>(process.memory_bytes()));
  out.set_link_bytes(static_cast<std::uint64_t>(process.link_bytes));
  out.add_calls()->set_served(static_cast<std::uint64_t>(process.calls));
  out.mutable_calls(0)->set_number(-1);
  if (process.moved_at) out.set_since_move_ms(1 + as_ns(now() - *process.moved_at) / 1'000'000);
  if (is_away) {
    out.set_calls_per_second(traced.round_trips * process.pace);
    return out;
  }
  const double loading = std::min(process.cpu_home, traced.loading_seconds);
  out.set_library_bytes(static_cast<std::uint64_t>(process.library_bytes()));
  out.set_reads_and_writes(static_cast<std::uint64_t>(traced.transfers * process.cpu_home +
                                                      kTransfersWhenLoading * loading));
  out.set_transferred_bytes(static_cast<std::uint64_t>(traced.bytes * process.cpu_home));
  return out;
}

ReplayedHome::Process* ReplayedHome::find(pid_t pid) {
  const auto found = std::ranges::find(processes_, pid, &Process::pid);
  return found == processes_.end() ? nullptr : &*found;
}

Scheduler::TimePoint ReplayedHome::clock() const {
  return Scheduler::TimePoint(std::chrono::hours(1) + std::chrono::nanoseconds(as_ns(now())));
}

}  // namespace drover
