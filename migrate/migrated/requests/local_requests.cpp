#include "migrate/migrated/requests/local_requests.h"

#include <utility>

namespace drover {

void LocalRequests::dispatch(const PeerCredentials& who, const local::Request& request,
                             LocalServer::Answer answer) {
  descendants_.catch_up();
  switch (request.request_case()) {
    case local::Request::kRegisterJob:
      return handlers_.checkpoints.answer_registration(
          who, request.register_job(), handlers_.jobs.register_job(who, request.register_job()),
          std::move(answer));
    case local::Request::kMigrateJob:
      return handlers_.jobs.migrate_job(who, request.migrate_job(), std::move(answer));
    case local::Request::kCancelMove:
      return answer(handlers_.jobs.cancel_move(who, request.cancel_move().pid()));
    case local::Request::kPrepareCheckpoints:
      return answer(handlers_.checkpoints.prepare(who, request.prepare_checkpoints()));
    case local::Request::kCheckpointJob:
      return handlers_.checkpoints.checkpoint(who, request.checkpoint_job(), std::move(answer));
    case local::Request::kListJobs:
      return answer(handlers_.job_listing.list_jobs(who, request.list_jobs()));
    case local::Request::kAwaitStart:
      return handlers_.job_listing.await_start(who, request.await_start(), std::move(answer));
    case local::Request::kAwaitExec:
      return handlers_.job_listing.await_exec(who, request.await_exec(), std::move(answer));
    case local::Request::kListProcesses:
      return handlers_.process_listing.list_processes(who, request.list_processes(),
                                                      std::move(answer));
    case local::Request::kJobDetails:
      return answer(handlers_.job_listing.job_details(who, request.job_details().pid()));
    case local::Request::kListGuests:
      return answer(handlers_.status.list_guests(who));
    case local::Request::kStatus:
      return answer(handlers_.status.status(who));
    case local::Request::kSetPolicy:
      return answer(handlers_.policy.set_policy(who, request.set_policy()));
    case local::Request::kExpel:
      return handlers_.policy.expel(who, std::move(answer));
    case local::Request::kBring:
      return handlers_.policy.bring(who, std::move(answer));
    case local::Request::kLockJob:
      return answer(handlers_.jobs.lock_job(who, request.lock_job()));
    case local::Request::kCertifyLoadd:
      return answer(handlers_.loadd.certify_loadd(who, request.certify_loadd()));
    case local::Request::kOfferMembership:
      return answer(handlers_.loadd.offer_membership(who, request.offer_membership()));
    case local::Request::kTellCpus:
      return answer(handlers_.loadd.tell_cpus(who, request.tell_cpus()));
    case local::Request::kRelieveNode:
      return answer(handlers_.policy.relieve_node(who, request.relieve_node()));
    case local::Request::kClearFence:
      return answer(handlers_.loadd.clear_fence(who));
    case local::Request::kListMoves:
      return handlers_.history.list(permissions_.whose_moves(who), request.list_moves(),
                                    std::move(answer));
    case local::Request::kSumMoves:
      return handlers_.history.sum(permissions_.whose_moves(who), request.sum_moves(),
                                   std::move(answer));
    case local::Request::kSumJobs:
      return handlers_.history.sum(permissions_.whose_moves(who), request.sum_jobs(),
                                   std::move(answer));
    default:
      return answer(malformed("request not supported by migrated"));
  }
}

}  // namespace drover
