#include "migrate/migrated/moves/move_rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "migrate/migrated/moves/stuck_deputy.h"

namespace drover {
namespace {

// A program may go on to other work, and the spool may have room later. An administrator who gives
// it no size has turned protection off.
std::string why_at_risk(const Job& job, const DaemonSettings& settings) {
  constexpr std::chrono::minutes kUntilNextTry{10};
  if (job.options.protect != ProtectMode::kOn || job.options.on_loss == OnLoss::kKill ||
      !job.options.run_on.empty() || settings.spool_bytes == 0)
    return {};
  if (!settings.no_spool_why.empty()) return settings.no_spool_why;
  return EventLoop::Clock::now() < job.kept_home_at + kUntilNextTry ? job.home_for_protection : "";
}

}  // namespace

std::vector<Why> reasons_to_stay(const Job& job, const DaemonSettings& settings,
                                 bool tracer_is_ours, bool takes_risk) {
  const auto only = [](Reason reason, std::string words) {
    return std::vector{Why(reason, std::move(words))};
  };
  if (job.state == JobState::kLost || job.state == JobState::kEnded)
    return only(Reason::kExited, "has exited");
  if (job.deputy_killed_at) return only(Reason::kIsHeld, why_held_for_deputy(job));
  if (job.moving()) return only(Reason::kIsMoving, "is already being moved");
  if (job.body_lost)
    return only(
        Reason::kIsHeld,
        fmt::format("is waiting for the remote process on {} to exit: that node is lost, and the "
                    "job will resume at home from where it left",
                    job.where));
  if (job.is_in_recovery(settings.node))
    return only(Reason::kIsHeld, job.where == settings.node
                                     ? "has been recovered and is coming home"
                                     : "is being recovered from " + job.where);
  if (job.silent) return only(Reason::kIsHeld, why_held(job));
  if (job.away()) return {};
  if (job.options.protect == ProtectMode::kRequire) {
    const std::string why = job.home_for_protection.empty() ? why_without_spool(job, settings)
                                                            : job.home_for_protection;
    if (!why.empty())
      return only(Reason::kUnprotected, "cannot be protected (mosrun --protect=require): " + why);
  }
  if (const std::string why = takes_risk ? "" : why_at_risk(job, settings); !why.empty())
    return only(Reason::kUnprotected, why_kept_home(why));
  const auto process = read_process(job.pid);
  if (!process || process->start_ticks != job.start_ticks)
    return only(Reason::kExited, "has exited");
  return objections_to_moving(*process, settings.may_leave(), tracer_is_ours);
}

void keep_home(Job& job, std::string why) {
  job.home_for_protection = std::move(why);
  job.kept_home_at = EventLoop::Clock::now();
}

std::string why_kept_home(const std::string& why) {
  return "would not survive the loss of another node (mosrun --protect=off lets it move): " + why;
}

std::string why_held(const Job& job) {
  std::string words = "is held: " + job.where + " is unreachable";
  if (job.is_protected) return words + "; if this persists, the process is recovered elsewhere";
  if (!job.held_until) return words;
  const std::chrono::duration<double> left = *job.held_until - EventLoop::Clock::now();
  return words + fmt::format("; if this persists, {} in {:.0f} s",
                             job.kept ? job.where + " is considered lost" : "the process is killed",
                             std::max(left.count(), 0.0));
}

std::string why_without_spool(const Job& job, const DaemonSettings& settings) {
  if (job.options.protect == ProtectMode::kOff) return "it was started with --protect=off";
  if (job.options.on_loss == OnLoss::kKill) return "it was started with --on-loss=kill";
  return settings.no_spool_why;
}

std::string why_unprotected(const Job& job, const DaemonSettings& settings) {
  if (job.where == settings.node) return job.home_for_protection;
  if (job.is_protected || !job.deputy) return "";
  if (!job.unprotected_why.empty()) return job.unprotected_why;
  return why_without_spool(job, settings);
}

Status check_move_target(const NodeContext& context, const std::string& target) {
  const Member* member = context.membership->find(target);
  if (member == nullptr) return node_refusal(target + " is not a node of the cluster");
  if (member->revoked) return node_refusal(target + " has been revoked");
  if (!context.membership->active(context.settings.node))
    return refusal("this node is not a member of a cluster");
  if (!context.estranged.empty())
    return refusal("this node " + context.estranged + " (mosctl status)");
  const auto& zones = context.settings.send_zones;
  if (std::ranges::find(zones, member->zone) == zones.end())
    return node_refusal(
        fmt::format("{} is in zone {}, to which this node does not send jobs (send-zones)", target,
                    member->zone),
        Reason::kNodeClosed);
  return {};
}

}  // namespace drover
