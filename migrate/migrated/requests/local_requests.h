// Which class answers which request at the local socket. Each checks the caller's permission
// itself.
#pragma once

#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "migrate/migrated/history/move_history.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/requests/job_listing.h"
#include "migrate/migrated/requests/job_requests.h"
#include "migrate/migrated/requests/loadd_requests.h"
#include "migrate/migrated/requests/node_orders.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/requests/policy_requests.h"
#include "migrate/migrated/requests/process_listing.h"
#include "migrate/migrated/requests/status_requests.h"

namespace drover {

struct LocalHandlers {
  const Permissions& permissions;
  DescendantWatch& descendants;
  JobTasks& tasks;
  JobRequests& jobs;
  CheckpointRequests& checkpoints;
  JobListing& job_listing;
  ProcessListing& process_listing;
  PolicyRequests& policy;
  StatusRequests& status;
  LoaddRequests& loadd;
  NodeOrders& orders;
  MoveHistory& history;  ///< is told whose moves the caller may see
};

/// Has the request answered, now or later. The events about processes and tasks are taken first,
/// so that a process that has just been started is known.
void dispatch_request(const LocalHandlers& handlers, const PeerCredentials& who,
                      const local::Request& request, LocalServer::Answer answer);

}  // namespace drover
