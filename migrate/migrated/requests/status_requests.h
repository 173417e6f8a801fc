// Local requests that ask about this node as a whole.
#pragma once

#include "common/local/server.h"
#include "common/result.h"
#include "migrate/debug_switch.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/migrated/history/move_history.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/recalls.h"
#include "migrate/migrated/node/node_membership.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/permissions.h"

namespace drover {

class StatusRequests {
 public:
  /// All outlive this.
  StatusRequests(const NodeContext& context, const DebugSwitch& debug,
                 const Permissions& permissions, const NodeMembership& membership,
                 const JobRegistry& jobs, const MoveHistory& history, const GuestPlaces& places,
                 const Recalls& recalls)
      : context_(context),
        debug_(debug),
        permissions_(permissions),
        membership_(membership),
        jobs_(jobs),
        history_(history),
        places_(places),
        recalls_(recalls) {}

  /// The node's name, policy and numbers, and what is wrong with it.
  Result<LocalServer::Replies> status(const PeerCredentials& who) const;
  /// The processes of other nodes that run here.
  Result<LocalServer::Replies> list_guests(const PeerCredentials& who) const;

 private:
  const NodeContext& context_;
  const DebugSwitch& debug_;
  const Permissions& permissions_;
  const NodeMembership& membership_;
  const JobRegistry& jobs_;
  const MoveHistory& history_;
  const GuestPlaces& places_;
  const Recalls& recalls_;
};

}  // namespace drover
