// Local requests about loadd's part in the gossip: its right to speak for this node, and the
// membership lists and CPUs that it hears of.
#pragma once

#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "common/result.h"
#include "migrate/migrated/node/node_membership.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/job_reports.h"
#include "migrate/migrated/requests/permissions.h"

namespace drover {

class LoaddRequests {
 public:
  /// All outlive this.
  LoaddRequests(NodeContext& context, const Permissions& permissions, NodeMembership& membership,
                JobReports& reports)
      : context_(context), permissions_(permissions), membership_(membership), reports_(reports) {}

  /// Signs loadd's key for a new incarnation, and gives it the secret of the gossip.
  Result<LocalServer::Replies> certify_loadd(const PeerCredentials& who,
                                             const local::CertifyLoadd& request);
  /// Begins a new term of incarnations. By root alone: loadd cannot clear itself.
  Result<LocalServer::Replies> clear_fence(const PeerCredentials& who);
  /// loadd has no say in who belongs: the list is the administrator's, or refused.
  Result<LocalServer::Replies> offer_membership(const PeerCredentials& who,
                                                const local::OfferMembership& request);
  Result<LocalServer::Replies> tell_cpus(const PeerCredentials& who,
                                         const local::TellCpus& request);
  Result<LocalServer::Replies> tell_addresses(const PeerCredentials& who,
                                              const local::TellAddresses& request);
  Result<LocalServer::Replies> tell_placement(const PeerCredentials& who,
                                              const local::TellPlacement& request);

 private:
  NodeContext& context_;
  const Permissions& permissions_;
  NodeMembership& membership_;
  JobReports& reports_;
};

}  // namespace drover
