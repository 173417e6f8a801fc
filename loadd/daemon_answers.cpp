// What tools ask of loadd.
#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "common/local/messages.h"
#include "loadd/daemon.h"

namespace drover {
namespace {

constexpr int kNodesInOneReply = 256;

LocalServer::Replies one(local::Reply reply) { return {std::move(reply)}; }

}  // namespace

void LoadDaemon::asked(const PeerCredentials& who, const local::Request& request,
                       LocalServer::Answer answer) {
  switch (request.request_case()) {
    case local::Request::kListNodes:
      return answer(list_nodes());
    case local::Request::kBestNode:
      return answer(best_node(who, request.best_node()));
    case local::Request::kEnqueue:
      return queue_.enqueue(who, request.enqueue(), std::move(answer));
    case local::Request::kListQueue:
      return answer(queue_.list(who));
    case local::Request::kExplainJob:
      return answer(explain(who, request.explain_job().pid()));
    case local::Request::kTakeSlots:
      return answer(take_slots(who, request.take_slots()));
    case local::Request::kTune:
      return answer(tune(who, request.tune()));
    case local::Request::kClearFence:
      return answer(join_anew(who));
    default:
      return answer(refusal("request not supported by loadd"));
  }
}

bool LoadDaemon::is_administrator(const PeerCredentials& who) const {
  return who.uid == 0 || (settings_.is_personal && who.uid == ::geteuid());
}

Status LoadDaemon::joined() const {
  if (port_) return {};
  return try_again("not in the cluster yet" + (trouble_.empty() ? "" : ": " + trouble_));
}

Result<LocalServer::Replies> LoadDaemon::list_nodes() {
  DROVER_CHECK(joined());
  const auto known = port_->nodes();
  const std::vector<std::string> why_not = balancer_.why_not(known);
  const auto own = std::ranges::find(
      known, settings_.node, [](const KnownNode& node) -> const auto& { return node.vector.node; });
  const double memory_reserve = balancer_.settings().memory_reserve;
  Replies replies(1);
  for (std::size_t i = 0; i < known.size(); ++i) {
    if (replies.back().nodes().nodes_size() >= kNodesInOneReply) replies.emplace_back();
    local::Node& out = *replies.back().mutable_nodes()->add_nodes();
    out = describe(known[i]);
    const bool is_open = why_not[i].empty() && !out.self() && own != known.end();
    out.set_why_not(is_open ? objections_.of(known[i], own->zone, memory_reserve) : why_not[i]);
  }
  replies.front().mutable_nodes()->set_load_source(std::string(sensors_->source()));
  cpu_count_.update(replies);
  return replies;
}

local::Node LoadDaemon::describe(const KnownNode& node) const {
  const NodeVector& said = node.vector;
  local::Node out;
  out.set_node(said.node);
  out.set_self(said.node == settings_.node);
  out.set_zone(node.zone);
  out.set_state(std::string(node_health_name(node.health)));
  out.set_age_ms(static_cast<std::uint64_t>(node.age.count()));
  out.set_cpus(said.load.cpus);
  out.set_slow_cpus(said.load.slow_cpus);
  out.set_speed(said.load.speed);
  out.set_load(said.load.runnable);
  out.set_guest_load(said.load.guests);
  out.set_pressure_cpu(said.load.pressure_cpu);
  out.set_pressure_memory(said.load.pressure_memory);
  out.set_steal(said.load.steal);
  out.set_free_bytes(said.load.free_bytes);
  out.set_total_bytes(said.load.total_bytes);
  out.set_guests(said.guests);
  out.set_jobs_away(said.jobs_away);
  out.set_stay(said.stay);
  out.set_block(said.block);
  out.set_draining(said.draining);
  out.set_paused(said.is_paused);
  out.set_guest_cpus(said.guest_cpus);
  out.set_virtualization(std::string(virtualization_name(said.machine.virtualization)));
  if (said.machine.physical_host != 0)
    out.set_physical_host(fmt::format("{:016x}", said.machine.physical_host));
  out.set_kernel(said.machine.kernel);
  out.set_cpu(to_field(said.machine.cpu.encode()));
  out.set_protocol(said.protocol);
  out.set_version(said.version);
  out.set_build(said.build);
  return out;
}

Result<LocalServer::Replies> LoadDaemon::best_node(const PeerCredentials& who,
                                                   const local::BestNode& request) {
  DROVER_CHECK(joined());
  const auto known = nodes_to_choose();
  const WantedPlace wanted{request.memory_bytes(),
                           {request.only_nodes().begin(), request.only_nodes().end()},
                           cpu_level_numbered(request.cpu_level()),
                           who.uid,
                           request.cpus(),
                           who.pid};
  DROVER_TRY(const std::string node,
             balancer_.best_node(Clock::now(), known, wanted, !request.only_ask()));
  local::Reply reply;
  reply.mutable_chosen()->set_node(node);
  return one(std::move(reply));
}

Result<LocalServer::Replies> LoadDaemon::explain(const PeerCredentials& who, pid_t pid) const {
  DROVER_CHECK(joined());
  const auto known = nodes_to_choose();
  const std::vector<JobFigures>& jobs = scheduler_.jobs();
  const auto job = std::ranges::find(jobs, pid, &JobFigures::pid);
  if (::kill(pid, 0) < 0 && errno == ESRCH) return process_gone("no such process");
  // To those who may not ask, a job that is not theirs and no job at all look the same.
  if (job == jobs.end() || (who.uid != 0 && who.uid != job->uid))
    return denied("not one of your jobs, or started less than a second ago");
  local::Reply reply;
  *reply.mutable_explanation() = balancer_.explain(Clock::now(), known, jobs, pid);
  return one(std::move(reply));
}

// A packet is closed when it is half full, so that any one more entry fits.
Result<LocalServer::Replies> LoadDaemon::take_slots(const PeerCredentials& who,
                                                    const local::TakeSlots& request) {
  if (!is_administrator(who)) return Error{EPERM, "only root can place tasks"};
  DROVER_CHECK(joined());
  local::Slots slots = scheduler_.take_slots(Clock::now(), request, nodes_if_member());
  Replies replies(1);
  std::size_t bytes = 0;
  const auto with_room_for = [&](std::size_t more) -> local::Slots& {
    if ((bytes += more) > kMaxPacketBytes / 2) {
      replies.emplace_back();
      bytes = more;
    }
    return *replies.back().mutable_slots();
  };
  for (local::Slots::Node& node : *slots.mutable_nodes())
    with_room_for(node.ByteSizeLong()).add_nodes()->Swap(&node);
  for (const auto& [job, threads] : slots.jobs())
    (*with_room_for(job.size() + 2 * threads.ByteSizeLong()).mutable_jobs())[job] = threads;
  if (request.wants_records())
    for (const auto& [key, record] : scheduler_.records().all())
      if (record.has_task())
        *with_room_for(record.ByteSizeLong()).mutable_records()->add_records() = record;
  slots.clear_nodes();
  slots.clear_jobs();
  with_room_for(slots.ByteSizeLong()).MergeFrom(slots);
  return replies;
}

Result<LocalServer::Replies> LoadDaemon::tune(const PeerCredentials& who,
                                              const local::Tune& request) {
  if (!is_administrator(who) && !request.set().empty())
    return Error{EPERM, "only root can tune this node"};
  PlacementSettings changed = balancer_.settings();
  for (const auto& [name, value] : request.set()) DROVER_CHECK(drover::tune(changed, name, value));
  balancer_.settings() = changed;
  local::Reply reply;
  drover::describe(changed, *reply.mutable_settings());
  return one(std::move(reply));
}

/// migrated has begun a new term of incarnations: with the next one nobody minds what was.
Result<LocalServer::Replies> LoadDaemon::join_anew(const PeerCredentials& who) {
  if (!is_administrator(who)) return Error{EPERM, "only root can clear a fence"};
  identify();
  local::Reply reply;
  reply.mutable_done();
  return one(std::move(reply));
}

}  // namespace drover
