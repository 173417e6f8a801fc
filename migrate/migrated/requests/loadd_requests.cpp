#include "migrate/migrated/requests/loadd_requests.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "common/cluster/loadd_certificate.h"
#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/migrated/node/loadd_incarnation.h"
#include "migrate/migrated/requests/done_reply.h"

namespace drover {
namespace {

constexpr char kIncarnationFile[] = "/loadd.incarnation";

}  // namespace

Result<LocalServer::Replies> LoaddRequests::certify_loadd(const PeerCredentials& who,
                                                          const local::CertifyLoadd& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kCertifyLoadd));
  // It asks until it is among the nodes, which is not to cost an incarnation each time.
  if (!context_.membership->active(context_.settings.node))
    return refusal("this node is not a member of a cluster");
  Ed25519PublicKey key{};
  const ByteView given = field_bytes(request.signing_key());
  if (given.size() != key.size()) return malformed("invalid signing key");
  std::ranges::copy(given, key.begin());
  DROVER_TRY(const std::uint64_t incarnation,
             take_incarnation(context_.settings.state_dir + kIncarnationFile));
  DROVER_TRY(
      const LoaddCertificate certificate,
      drover::certify_loadd(context_.keys.identity(), context_.settings.node, incarnation, key));
  log_info("loadd registered for this node, incarnation {}", incarnation);
  local::Reply reply;
  local::LoaddIdentity& identity = *reply.mutable_loadd_identity();
  identity.set_incarnation(incarnation);
  identity.set_certificate(to_field(encode_certificate(certificate)));
  identity.set_gossip_secret(to_field(context_.keys.gossip().secret()));
  return LocalServer::Replies{std::move(reply)};
}

Result<LocalServer::Replies> LoaddRequests::clear_fence(const PeerCredentials& who) {
  DROVER_CHECK(permissions_.check(who, Verb::kSetPolicy));
  DROVER_CHECK(begin_incarnation_term(context_.settings.state_dir + kIncarnationFile));
  return done_reply();
}

Result<LocalServer::Replies> LoaddRequests::offer_membership(
    const PeerCredentials& who, const local::OfferMembership& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kOfferMembership));
  DROVER_CHECK(membership_.offer(request.file()));
  return done_reply();
}

Result<LocalServer::Replies> LoaddRequests::tell_cpus(const PeerCredentials& who,
                                                      const local::TellCpus& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kTellCpus));
  std::map<std::string, CpuProfile> news;
  for (const auto& [node, cpu] : request.cpus()) news[node] = CpuProfile::decode(field_bytes(cpu));
  DROVER_CHECK(context_.cpus.note(news, *context_.membership));
  return done_reply();
}

Result<LocalServer::Replies> LoaddRequests::tell_placement(const PeerCredentials& who,
                                                           const local::TellPlacement& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kTellCpus));
  DROVER_CHECK(reports_.take(request));
  return done_reply();
}

Result<LocalServer::Replies> LoaddRequests::tell_addresses(const PeerCredentials& who,
                                                           const local::TellAddresses& request) {
  DROVER_CHECK(permissions_.check(who, Verb::kOfferMembership));
  DROVER_CHECK(membership_.note_found({request.found().begin(), request.found().end()}));
  return done_reply();
}

}  // namespace drover
