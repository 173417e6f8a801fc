#include "migrate/migrated/requests/policy_requests.h"

#include <string>
#include <utility>

#include "common/foreign_words.h"
#include "common/kernel_features.h"
#include "common/log.h"
#include "common/privileges.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/requests/done_reply.h"
#include "migrate/migrated/requests/machine_owner.h"

namespace drover {
namespace {

/// Tells who has changed the policy, also if the rest of the request has failed.
Result<LocalServer::Replies> with_warning(const NodePolicy& policy,
                                          Result<LocalServer::Replies> outcome) {
  if (policy.saved()) return outcome;
  const std::string warning = unsaved_warning(policy);
  if (!outcome) return refusal(outcome.error().message() + "; " + warning);
  outcome->back().set_warning(warning);
  return outcome;
}

LocalServer::Answer with_warning(const NodePolicy& policy, LocalServer::Answer answer) {
  return [&policy, answer = std::move(answer)](Result<LocalServer::Replies> outcome) {
    answer(with_warning(policy, std::move(outcome)));
  };
}

void log_policy(const NodePolicy& policy) {
  log_info("policy: local jobs {}, guests {}",
           policy.stay()    ? "stay"
           : policy.spare() ? "leave wherever possible"
                            : "may leave",
           policy.sends_guests_away()                                       ? "are sent away"
           : policy.block() || !has_time_namespaces() || kernel_objection() ? "are not accepted"
                                                                            : "are accepted");
  if (!policy.saved()) log_warn("{}", unsaved_warning(policy));
}

}  // namespace

PolicyRequests::PolicyRequests(NodeContext& context, const Permissions& permissions,
                               DebugSwitch& debug, GuestPlaces& places, Recalls& recalls,
                               JobTasks& tasks)
    : settings_(context.settings),
      permissions_(permissions),
      policy_(context.policy),
      debug_(debug),
      places_(places),
      recalls_(recalls),
      tasks_(tasks),
      expelled_(context.loop, [&places] { return places.recalls().remaining(); }),
      brought_(context.loop, [&recalls, &tasks] {
        Remaining away = recalls.away();
        tasks.running().add_to(away);
        return away;
      }) {}

Result<LocalServer::Replies> PolicyRequests::set_policy(const PeerCredentials& who,
                                                        const local::SetPolicy& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kSetPolicy));
  if (request.has_block() && !request.block() && policy_.spare() && !policy_.draining())
    return refusal("this node is spared and does not accept guests (mosctl nospare)");
  if (request.has_debug()) DROVER_CHECK(debug_.set(request.debug()));
  if (request.has_speed()) DROVER_CHECK(policy_.set_speed(request.speed()));
  if (request.has_stay()) policy_.set_stay(request.stay());
  if (request.has_spare()) policy_.set_spare(request.spare());
  if ((request.has_stay() || request.has_spare()) && !policy_.stay()) {
    recalls_.end_call_home();
    brought_.call_off("jobs are allowed to leave again");
  }
  if (request.has_block()) {
    policy_.set_block(request.block());
    if (!policy_.sends_guests_away()) expelled_.call_off("guests are accepted again");
  }
  if (policy_.stay()) tasks_.recall_all("it was recalled (mosctl stay)");
  if (policy_.block()) places_.table().end_task_hosts("this node is blocked");
  log_policy(policy_);
  return with_warning(policy_, done_reply());
}

void PolicyRequests::expel(const PeerCredentials& who, LocalServer::Answer answer) {
  if (const Status may = permissions_.check(who, Verb::kSetPolicy); !may)
    return answer(may.error());
  policy_.drain();
  log_policy(policy_);
  places_.recalls().drain();
  expelled_.await(with_warning(policy_, std::move(answer)));
}

void PolicyRequests::pause(const PeerCredentials& who, const local::Pause& request,
                           LocalServer::Answer answer) {
  constexpr std::uint64_t kMostDays = 30;
  const bool is_allowed = permissions_.check(who, Verb::kSetPolicy) ||
                          (!is_personal_daemon() && is_machine_owner(who, settings_.pause_group));
  if (!is_allowed)
    return answer(denied(
        "only root, the user at this machine's seat and members of pause-group can do this"));
  if (request.seconds() > kMostDays * 86400)
    return answer(invalid_input(fmt::format("a pause lasts at most {} days", kMostDays)));
  const auto seconds = static_cast<std::time_t>(request.seconds());
  log_info("policy: uid {} sets a pause of {} s", who.uid, seconds);
  policy_.pause_until(seconds > 0 ? std::time(nullptr) + seconds : 0);
  log_policy(policy_);
  if (!policy_.sends_guests_away()) expelled_.call_off("guests are accepted again");
  if (seconds == 0) return answer(with_warning(policy_, done_reply()));
  places_.recalls().drain();
  expelled_.await(with_warning(policy_, std::move(answer)));
}

void PolicyRequests::follow_clock() {
  const bool before = policy_.sends_guests_away();
  policy_.take_time(std::time(nullptr), settings_.guest_hours);
  if (policy_.sends_guests_away() == before) return;
  log_policy(policy_);
  places_.recalls().drain();
  if (before) expelled_.call_off("the pause is over");
}

void PolicyRequests::bring(const PeerCredentials& who, LocalServer::Answer answer) {
  if (const Status may = permissions_.check(who, Verb::kSetPolicy); !may)
    return answer(may.error());
  policy_.set_stay(true);
  log_policy(policy_);
  recalls_.call_home();
  tasks_.recall_all("it was recalled (mosctl bring)");
  brought_.await(with_warning(policy_, std::move(answer)));
}

Result<LocalServer::Replies> PolicyRequests::relieve_node(const PeerCredentials& who,
                                                          const local::RelieveNode& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kRelieveNode));
  places_.recalls().relieve(plain_words(request.why()));
  return done_reply();
}

}  // namespace drover
