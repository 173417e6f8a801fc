// The administrator's orders to a node from afar (common/cluster/node_order.h): passing them on for
// mosctl, and carrying out those that are meant for this node.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>

#include "common/local/server.h"
#include "migrate/migrated/peers/questions.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/requests/policy_requests.h"
#include "migrate/migrated/requests/status_requests.h"

namespace drover {

class NodeOrders {
 public:
  /// A challenge is given out for so long, and accepted for twice as long.
  static constexpr std::chrono::seconds kChallengeLife{30};
  /// The replies to so many orders are kept.
  static constexpr std::size_t kMostRemembered = 64;

  /// All outlive this.
  NodeOrders(const NodeContext& context, const Permissions& permissions, Questions& questions,
             PolicyRequests& policy, const StatusRequests& status)
      : context_(context),
        permissions_(permissions),
        questions_(questions),
        policy_(policy),
        status_(status) {}

  void relay(const PeerCredentials& who, const local::RelayOrder& request,
             LocalServer::Answer answer);
  /// Gives an OrderState, or a refusal. An order that comes again is not carried out again: that is
  /// how its sender waits for the reply.
  peer::PeerMessage take(const std::string& from, const peer::Order& order);

 private:
  struct Taken {
    std::string from;
    std::string signature;
    std::optional<std::string> reply{};
  };

  /// Null if its signature does not fit.
  Result<std::shared_ptr<Taken>> accept(const std::string& from, const peer::Order& order);
  void carry_out(const local::Request& request, LocalServer::Answer answer);
  Result<LocalServer::Replies> status() const;
  void renew_challenge();

  const NodeContext& context_;
  const Permissions& permissions_;
  Questions& questions_;
  PolicyRequests& policy_;
  const StatusRequests& status_;
  std::string challenge_;
  EventLoop::Clock::time_point challenged_;
  std::deque<std::shared_ptr<Taken>> taken_;
};

}  // namespace drover
