// Who may pause this node's guests without being root.
#pragma once

#include <sys/types.h>

#include <optional>

#include "common/local/socket.h"

namespace drover {

/// Whether the caller has the active session of a seat, or is in `group`.
bool is_machine_owner(const PeerCredentials& who, std::optional<gid_t> group);

}  // namespace drover
