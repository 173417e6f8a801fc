#include "migrate/migrated/requests/policy_requests.h"

#include <string>
#include <utility>

#include "common/foreign_words.h"
#include "common/kernel_features.h"
#include "common/log.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/requests/done_reply.h"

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
           policy.draining()                                                ? "are sent away"
           : policy.block() || !has_time_namespaces() || kernel_objection() ? "are not accepted"
                                                                            : "are accepted");
  if (!policy.saved()) log_warn("{}", unsaved_warning(policy));
}

}  // namespace

PolicyRequests::PolicyRequests(EventLoop& loop, const Permissions& permissions, NodePolicy& policy,
                               DebugSwitch& debug, GuestPlaces& places, Recalls& recalls,
                               JobTasks& tasks)
    : permissions_(permissions),
      policy_(policy),
      debug_(debug),
      places_(places),
      recalls_(recalls),
      tasks_(tasks),
      expelled_(loop, [&places] { return places.recalls().remaining(); }),
      brought_(loop, [&recalls, &tasks] {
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
    if (!request.block()) expelled_.call_off("guests are accepted again");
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
