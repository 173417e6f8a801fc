// What the commands share that ask a daemon.

#include "tools/mosctl/commands.h"

namespace drover::mosctl {

Result<local::Reply> ask(const Options& options, const char* daemon, const local::Request& request,
                         std::chrono::milliseconds patience) {
  const auto connect = request.has_status() ? LocalClient::connect_to_read : LocalClient::connect;
  DROVER_TRY(LocalClient client, connect(options.text("run-dir"), daemon));
  return client.ask_one(request, patience);
}

Result<std::vector<local::Reply>> ask_nodes(const Options& options) {
  local::Request request;
  request.mutable_list_nodes();
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir"), kLoadd));
  return client.ask(request);
}

Result<Healths> ask_healths(const Options& options) {
  DROVER_TRY(const auto replies, ask_nodes(options));
  Healths healths;
  for (const local::Reply& reply : replies)
    for (const local::Node& node : reply.nodes().nodes()) healths[node.node()] = node;
  return healths;
}

Result<local::NodeStatus> ask_status(const Options& options) {
  local::Request request;
  request.mutable_status();
  DROVER_TRY(const local::Reply reply, ask(options, kMigrated, request));
  return reply.status();
}

}  // namespace drover::mosctl
