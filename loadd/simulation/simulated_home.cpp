#include "loadd/simulation/simulated_home.h"

#include <algorithm>
#include <cmath>

namespace drover {
namespace {

constexpr uid_t kReplayingUser = 1000;
constexpr double kBetweenGlances = 0.2;
/// To list more processes five times a second would take the simulation too long.
constexpr std::size_t kMostGlancedAt = 1000;
/// As in LoadDaemon: seconds after a start for which lists are taken between the periods.
constexpr double kGlancesFor = 5;
/// For a CPU second of a program that is loading its libraries, as Python does.
constexpr double kTransfersWhenLoading = 1000;

std::uint64_t as_ns(double seconds) { return static_cast<std::uint64_t>(seconds * 1e9); }

}  // namespace

SimulatedHome::SimulatedHome(std::size_t node, SimulatedWorld& world, SimulationRecord& record,
                             const PlacementSettings& settings, std::uint64_t seed)
    : node_(node),
      world_(world),
      record_(record),
      scheduler_({SimulatedWorld::name(node), {"lab"}}, settings, seed,
                 [this](pid_t pid) { return by_pid_.contains(pid); }) {}

void SimulatedHome::start(Process process, const Trace& trace) {
  last_start_ = now();
  const TracedProcess& traced = *process.traced;
  if (traced.is_command) try_as_task(process, trace);
  by_pid_[process.pid] = &processes_.emplace_back(process);
  const ProgramHistory::Program program(kReplayingUser, traced.program);
  if (process.is_task || !std::ranges::binary_search(scheduler_.placed_at_exec(), program) ||
      (traced.parent && trace.processes[*traced.parent].program == traced.program))
    return;
  local::JobList executed;
  *executed.add_jobs() = describe(process);
  for (const Process& other : processes_)
    if (other.is_task) ++(*executed.mutable_tasks())[SimulatedWorld::name(other.where)];
  execute(scheduler_.take_execs(clock(), executed, nodes_));
}

void SimulatedHome::place_on_best_node(pid_t pid) {
  const auto best = scheduler_.balancer().best_node(clock(), nodes_, {}, /*about_to_start=*/true);
  if (best && SimulatedWorld::number(*best) != node_)
    world_.begin_move(*by_pid_.at(pid), SimulatedWorld::number(*best), /*stands_still=*/true);
}

void SimulatedHome::remove_ended() {
  processes_.remove_if([this](const Process& process) {
    if (process.job->state(process.number) != ReplayedJob::State::kEnded) return false;
    end(process);
    by_pid_.erase(process.pid);
    return true;
  });
}

void SimulatedHome::take_period(std::vector<KnownNode> nodes) {
  nodes_ = std::move(nodes);
  scheduler_.balancer().costs().take_links(clock(), world_.measure_links(node_));
  execute(scheduler_.take_period(clock(), list(), {}, nodes_).orders);

  local::TakeSlots request;
  *request.mutable_learned() = task_records_.take_changed();
  *request.mutable_tasks() = slots_.link_load().to_message();
  slots_.update(scheduler_.take_slots(clock(), request, nodes_));
  for (Process& process : processes_)
    if (process.is_task && process.works()) judge_task(process);
}

void SimulatedHome::glance_if_due() {
  if (world_.steps() % world_.steps_in(kBetweenGlances) == 0 && now() - last_start_ < kGlancesFor &&
      processes_.size() <= kMostGlancedAt)
    execute(scheduler_.take_glance(clock(), list(), {}, nodes_));
}

void SimulatedHome::end_moves() {
  for (Process& process : processes_)
    if (process.move && process.move->is_done()) end_move(process, /*is_cancelled=*/false);
}

void SimulatedHome::try_as_task(Process& process, const Trace& trace) {
  const TracedProcess& traced = *process.traced;
  Command& command = commands_[process.pid];
  command = {ProgramKey::of(kReplayingUser, traced.program, ""), now()};
  const bool is_recipe = trace.processes[traced.parent.value_or(0)].program != "xargs";
  if (is_recipe) command.key.exact = 0;
  const TaskDemand demand = task_accounts_.demand(command.key);
  const std::string node = task_accounts_.is_worth_trying(command.key)
                               ? slots_.choose(wish_of(process), demand, clock()).node
                               : "";
  command.is_ordinary = node.empty();
  if (node.empty()) return;
  slots_.begin(process.pid, node, demand);
  process.is_task = true;
  process.where = SimulatedWorld::number(node);
  process.starts_in = TaskAccounts::kCostOfTask.count() + 2 * world_.cluster().round_trip;
}

void SimulatedHome::end(const Process& process) {
  if (const auto order = orders_.extract(process.pid))
    scheduler_.move_ended(clock(), order.mapped(), process_gone("the process has exited"));
  if (process.is_task) {
    end_task(process, TaskAccounts::End::kCommitted);
    ++record_.tasks;
  } else if (process.moves > 0) {
    (*ended_.add_jobs() = describe(process)).set_state("ended");
  }
  if (const auto command = commands_.extract(process.pid); command && command.mapped().is_ordinary)
    task_accounts_.add_ordinary_run(command.mapped().key,
                                    TaskAccounts::Seconds(now() - command.mapped().began));
}

void SimulatedHome::execute(const Scheduler::Orders& orders) {
  for (const MoveOrder& order : orders) {
    Process& process = *by_pid_.at(order.pid);
    if (order.cancels) {
      end_move(process, /*is_cancelled=*/true);
      continue;
    }
    if (world_.cluster().refuses_moves) {
      scheduler_.move_ended(clock(), order, refusal("processes do not move"));
      continue;
    }
    const std::size_t target =
        order.target == "home" ? node_ : SimulatedWorld::number(order.target);
    world_.begin_move(process, target, order.at_once || order.at_exec);
    orders_[order.pid] = order;
  }
}

void SimulatedHome::end_move(Process& process, bool is_cancelled) {
  const std::optional<SimulatedWorld::Move> move = std::exchange(process.move, std::nullopt);
  const auto order = orders_.extract(process.pid);
  if (!move) return;
  process.moved_at = now();
  if (order)
    scheduler_.move_ended(
        clock(), order.mapped(),
        is_cancelled ? Result<local::Migrated>(refusal("the move was cancelled")) : move->figures);
  if (is_cancelled) return;
  process.where = move->target;
  ++process.moves;
  record_.moves.push_back(now());
  last_start_ = now();
}

void SimulatedHome::judge_task(Process& process) {
  Command& command = commands_[process.pid];
  const bool is_too_long = process.cpu_away > task_accounts_.cpu_limit(command.key).count();
  if (!is_too_long && (process.waited == 0 ||
                       !slots_.has_lost(process.pid, wish_of(process),
                                        {process.cpu_away, process.waited, process.link_bytes})))
    return;
  end_task(process, is_too_long ? TaskAccounts::End::kTooLong : TaskAccounts::End::kLink);
  command.is_ordinary = true;
  process.job->undo(process.number);
  process = {process.pid,    process.parent, process.traced, process.job,
             process.number, process.job_id, node_};
  last_start_ = now();
}

void SimulatedHome::end_task(const Process& process, TaskAccounts::End end) {
  using Seconds = TaskAccounts::Seconds;
  const Command& command = commands_[process.pid];
  slots_.end(process.pid, /*has_node_failed=*/false, clock());
  task_accounts_.add_task(command.key,
                          {end, Seconds(process.cpu_away), Seconds(now() - command.began),
                           process.link_bytes, process.link_bytes});
}

TaskWish SimulatedHome::wish_of(const Process& process) const {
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

local::JobList SimulatedHome::list() {
  local::JobList list = std::exchange(ended_, {});
  for (const Process& process : processes_) *list.add_jobs() = describe(process);
  return list;
}

/// Says what migrated would.
local::Job SimulatedHome::describe(const Process& process) const {
  const TracedProcess& traced = *process.traced;
  const bool is_away = process.is_away();
  local::Job out;
  out.set_pid(process.pid);
  out.set_started_by(process.parent);
  if (process.parent == 0) out.set_job(process.job_id);
  out.set_root_job(process.job_id);
  out.set_uid(kReplayingUser);
  out.set_command(traced.program);
  out.set_home(SimulatedWorld::name(node_));
  out.set_where(SimulatedWorld::name(process.where));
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

Scheduler::TimePoint SimulatedHome::clock() const {
  return Scheduler::TimePoint(std::chrono::hours(1) + std::chrono::nanoseconds(as_ns(now())));
}

}  // namespace drover
