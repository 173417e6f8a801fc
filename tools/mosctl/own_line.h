// What this node says about itself when it is to be signed in.
#pragma once

#include <string>
#include <vector>

#include "common/cluster/identity.h"
#include "common/config.h"

struct sockaddr;

namespace drover::mosctl {

/// An IPv4 or IPv6 address in figures.
std::string text_of(const sockaddr* address);

/// Those of --address.
Result<std::vector<std::string>> given_hosts(const Options& options);

/// The key line of this node; its keys are made if it has none. Its addresses are those of
/// --address, or else the one it is bound to, or else `host`, or, if that is empty, the one of the
/// interface that leads to the world.
Result<NodeKeyLine> own_line(const Options& options, const std::string& host = "");

}  // namespace drover::mosctl
