#include "loadd/scheduler.h"

#include <algorithm>
#include <utility>

#include "common/local/states.h"
#include "loadd/placement/siblings.h"

namespace drover {
namespace {

/// After this a program that a job has started is a job like any other.
constexpr CpuSeconds kStartIsOver{1};

bool has_place_by_user(const local::Job& job) { return !job.run_on().empty() || job.best(); }

std::size_t count_others(const Scheduler::Nodes& nodes) {
  const auto alive = std::ranges::count(nodes, NodeHealth::kAlive, &KnownNode::health);
  return static_cast<std::size_t>(std::max<std::ptrdiff_t>(alive, 1) - 1);
}

}  // namespace

Scheduler::Scheduler(HomeNode home, PlacementSettings settings, std::uint64_t seed,
                     std::function<bool(pid_t)> exists)
    : home_(home.name), exists_(std::move(exists)), balancer_(std::move(home), settings, seed) {}

Scheduler::Outcome Scheduler::take_period(TimePoint now, const local::JobList& list, Exits exits,
                                          const Nodes& nodes) {
  const auto own = std::ranges::find(
      nodes, home_, [](const KnownNode& known) -> const auto& { return known.vector.node; });
  if (own != nodes.end()) {
    const double speed = own->vector.load.speed;
    balancer_.costs().set_home_speed(speed);
    for (const KnownNode& node : nodes)
      accounts_.set_speed(node.vector.node,
                          std::clamp(node.vector.load.speed / speed, 1 / kMostFaster, kMostFaster));
  }
  balancer_.forget_ended(now, exists_);
  balancer_.costs().take_calls(now, list);
  accounts_.update(now, list);
  jobs_ = watch_.update(now, list);
  const bool has_new_process = programs_.update(list, exits);
  for (JobFigures& job : jobs_) complete(job);
  share_bases(jobs_, count_others(nodes));
  return {decide(now, list, jobs_, nodes, [&] { return balancer_.decide(now, nodes, jobs_); }),
          has_new_process};
}

Scheduler::Orders Scheduler::take_glance(TimePoint now, const local::JobList& list, Exits exits,
                                         const Nodes& nodes) {
  balancer_.forget_ended(now, exists_);
  accounts_.update(now, list);
  programs_.update(list, exits);
  std::vector<JobFigures> jobs = watch_.glance(now, list);
  for (JobFigures& job : jobs) complete(job);
  share_bases(jobs, count_others(nodes));
  return decide(now, list, jobs, nodes,
                [&] { return balancer_.decide_for_started(now, nodes, jobs); });
}

Scheduler::Orders Scheduler::take_execs(TimePoint now, const local::JobList& list,
                                        const Nodes& nodes) {
  Orders orders;
  balancer_.forget_ended(now, exists_);
  balancer_.take_tasks(list.tasks());
  for (const local::Job& job : list.jobs()) {
    programs_.executed(job);
    accounts_.update(now, job);
    if (!programs_.is_placed_at_exec(job.pid())) continue;
    JobFigures figures = figures_of(job);
    complete(figures);
    if (!figures.at_home || !figures.settled || figures.is_brief) continue;
    const auto order = has_place_by_user(job)
                           ? place_as_asked(now, job, figures, nodes, /*at_exec=*/true)
                           : balancer_.place_at_exec(now, nodes, figures);
    if (!order) continue;
    orders.push_back(*order);
    if (job.run_on().empty()) accounts_.begin(job.pid());
  }
  return orders;
}

void Scheduler::move_ended(TimePoint now, const MoveOrder& order,
                           const Result<local::Migrated>& moved) {
  if (moved) {
    if (moved->from() == home_ && moved->to() != home_) balancer_.costs().left_home(now, *moved);
    accounts_.arrived(order.pid, *moved);
    programs_.placed(order.pid);
  } else {
    accounts_.failed(order.pid, moved.error());
  }
  balancer_.move_ended(now, order.pid, moved ? Status() : Status(moved.error()));
}

local::Slots Scheduler::take_slots(TimePoint now, const local::TakeSlots& request,
                                   const Nodes& nodes) {
  records_.take_tasks(request.learned());
  balancer_.forget_ended(now, exists_);
  return balancer_.slots(now, nodes, LinkLoad(request.tasks()));
}

void Scheduler::complete(JobFigures& job) const {
  programs_.complete(job, accounts_.expected_round_trips(job.pid));
  accounts_.complete(job);
}

Scheduler::Orders Scheduler::decide(TimePoint now, const local::JobList& list,
                                    const std::vector<JobFigures>& jobs, const Nodes& nodes,
                                    const std::function<Orders()>& balance) {
  Orders orders;
  if (nodes.empty()) return orders;
  place_as_asked(now, list, jobs, nodes, Asked::kNode, orders);
  for (MoveOrder& order : balance()) {
    const auto job = std::ranges::find(jobs, order.pid, &JobFigures::pid);
    if (job->at_home && !order.cancels) accounts_.begin(order.pid);
    orders.push_back(std::move(order));
  }
  place_as_asked(now, list, jobs, nodes, Asked::kBest, orders);
  return orders;
}

/// Programs that jobs have just begun go where their user has said for all that the job starts.
void Scheduler::place_as_asked(TimePoint now, const local::JobList& list,
                               const std::vector<JobFigures>& jobs, const Nodes& nodes, Asked asked,
                               Orders& orders) {
  for (const local::Job& job : list.jobs()) {
    const bool named = !job.run_on().empty();
    if (!has_place_by_user(job) || named != (asked == Asked::kNode)) continue;
    const ProgramHistory::Run run = programs_.run_of(job.pid());
    const bool at_work =
        run.used >= kHasShownItself || (named && programs_.is_placed_at_exec(job.pid()));
    if (run.placed || !at_work || job.is_brief() ||
        job_status_named(job.state()) != JobStatus::kHome)
      continue;
    JobFigures figures = *std::ranges::find(jobs, job.pid(), &JobFigures::pid);
    figures.promised = figures.lived + CpuSeconds(balancer_.settings().horizon);
    if (const auto order = place_as_asked(now, job, figures, nodes, /*at_exec=*/false))
      orders.push_back(*order);
  }
}

std::optional<MoveOrder> Scheduler::place_as_asked(TimePoint now, const local::Job& job,
                                                   const JobFigures& figures, const Nodes& nodes,
                                                   bool at_exec) {
  const ProgramHistory::Run run = programs_.run_of(job.pid());
  if (run.placed) return std::nullopt;
  const bool best = job.run_on().empty();
  std::optional<std::string> target;
  if (!best || !at_exec)
    target = balancer_.place_started(now, nodes, figures, job.run_on());
  else if (const auto move = balancer_.place_at_exec(now, nodes, figures))
    target = move->target;
  // With -b it may be waiting for its calls to calm down. With -r it is tried until it is there.
  if (best && (target || run.used > kStartIsOver)) programs_.placed(job.pid());
  if (!target) return std::nullopt;
  return MoveOrder{.pid = job.pid(),
                   .target = *target,
                   .why = {Reason::kInherited, best ? "inherited from the job (mosrun -b)"
                                                    : "inherited from the job (mosrun -r)"},
                   .at_exec = at_exec};
}

}  // namespace drover
