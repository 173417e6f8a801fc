#include "migrate/migrated/requests/local_requests.h"

#include <utility>

namespace drover {

void dispatch_request(const LocalHandlers& handlers, const PeerCredentials& who,
                      const local::Request& request, LocalServer::Answer answer) {
  handlers.tasks.catch_up();
  handlers.descendants.catch_up();
  switch (request.request_case()) {
    case local::Request::kRegisterJob:
      return handlers.jobs.register_job(who, request.register_job(), std::move(answer));
    case local::Request::kMigrateJob:
      return handlers.jobs.migrate_job(who, request.migrate_job(), std::move(answer));
    case local::Request::kCancelMove:
      return answer(handlers.jobs.cancel_move(who, request.cancel_move().pid()));
    case local::Request::kPrepareCheckpoints:
      return answer(handlers.checkpoints.prepare(who, request.prepare_checkpoints()));
    case local::Request::kCheckpointJob:
      return handlers.checkpoints.checkpoint(who, request.checkpoint_job(), std::move(answer));
    case local::Request::kListJobs:
      return answer(handlers.job_listing.list_jobs(who, request.list_jobs()));
    case local::Request::kAwaitStart:
      return handlers.job_listing.await_start(who, request.await_start(), std::move(answer));
    case local::Request::kAwaitExec:
      return handlers.job_listing.await_exec(who, request.await_exec(), std::move(answer));
    case local::Request::kListProcesses:
      return handlers.process_listing.list_processes(who, request.list_processes(),
                                                     std::move(answer));
    case local::Request::kJobDetails:
      return answer(handlers.job_listing.job_details(who, request.job_details().pid()));
    case local::Request::kListGuests:
      return answer(handlers.status.list_guests(who));
    case local::Request::kStatus:
      return answer(handlers.status.status(who));
    case local::Request::kSetPolicy:
      return answer(handlers.policy.set_policy(who, request.set_policy()));
    case local::Request::kExpel:
      return handlers.policy.expel(who, std::move(answer));
    case local::Request::kPause:
      return handlers.policy.pause(who, request.pause(), std::move(answer));
    case local::Request::kBring:
      return handlers.policy.bring(who, std::move(answer));
    case local::Request::kRelayOrder:
      return handlers.orders.relay(who, request.relay_order(), std::move(answer));
    case local::Request::kLockJob:
      return answer(handlers.jobs.lock_job(who, request.lock_job()));
    case local::Request::kCertifyLoadd:
      return answer(handlers.loadd.certify_loadd(who, request.certify_loadd()));
    case local::Request::kOfferMembership:
      return answer(handlers.loadd.offer_membership(who, request.offer_membership()));
    case local::Request::kTellCpus:
      return answer(handlers.loadd.tell_cpus(who, request.tell_cpus()));
    case local::Request::kTellPlacement:
      return answer(handlers.loadd.tell_placement(who, request.tell_placement()));
    case local::Request::kTellAddresses:
      return answer(handlers.loadd.tell_addresses(who, request.tell_addresses()));
    case local::Request::kRelieveNode:
      return answer(handlers.policy.relieve_node(who, request.relieve_node()));
    case local::Request::kClearFence:
      return answer(handlers.loadd.clear_fence(who));
    case local::Request::kListMoves:
      return handlers.history.list(handlers.permissions.whose_moves(who), request.list_moves(),
                                   std::move(answer));
    case local::Request::kSumMoves:
      return handlers.history.sum(handlers.permissions.whose_moves(who), request.sum_moves(),
                                  std::move(answer));
    case local::Request::kSumJobs:
      return handlers.history.sum(handlers.permissions.whose_moves(who), request.sum_jobs(),
                                  std::move(answer));
    default:
      return answer(malformed("request not supported by migrated"));
  }
}

}  // namespace drover
