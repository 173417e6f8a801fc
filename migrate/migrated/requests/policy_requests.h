// Local requests that set this node's policy, and those that drain it of guests or call its jobs
// home. A policy that cannot be saved is in force all the same, and the answer warns of that.
#pragma once

#include "common/event_loop.h"
#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "common/result.h"
#include "migrate/debug_switch.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/migrated/moves/recalls.h"
#include "migrate/migrated/node/drain_waiters.h"
#include "migrate/migrated/node/node_policy.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/tasks/job_tasks.h"

namespace drover {

class PolicyRequests {
 public:
  /// All outlive this.
  PolicyRequests(NodeContext& context, const Permissions& permissions, DebugSwitch& debug,
                 GuestPlaces& places, Recalls& recalls, JobTasks& tasks);
  PolicyRequests(const PolicyRequests&) = delete;
  PolicyRequests& operator=(const PolicyRequests&) = delete;

  /// Changes what the request names. Who waits for a departure that this ends is told so.
  Result<LocalServer::Replies> set_policy(const PeerCredentials& who,
                                          const local::SetPolicy& request);
  /// Sends all guests away and takes no more. Answers as DrainWaiters does.
  void expel(const PeerCredentials& who, LocalServer::Answer answer);
  /// The same for a time. The machine's owner may ask for it, too.
  void pause(const PeerCredentials& who, const local::Pause& request, LocalServer::Answer answer);
  /// Begins and ends pauses by the clock. It is called once a second.
  void follow_clock();
  /// Calls all own jobs home, and has them stay. Answers likewise.
  void bring(const PeerCredentials& who, LocalServer::Answer answer);
  /// Sends one guest away (GuestRecalls::relieve). Answers at once.
  Result<LocalServer::Replies> relieve_node(const PeerCredentials& who,
                                            const local::RelieveNode& request);

 private:
  const DaemonSettings& settings_;
  const Permissions& permissions_;
  NodePolicy& policy_;
  DebugSwitch& debug_;
  GuestPlaces& places_;
  Recalls& recalls_;
  JobTasks& tasks_;
  DrainWaiters expelled_;  // guests, whom somebody waits to see gone
  DrainWaiters brought_;   // own jobs, likewise
};

}  // namespace drover
