// How much the deputies of a node may store (docs/internals/protection.md).
//
// statfs(2) of an overlay does not tell the type of its upper layer (fs/overlayfs/super.c,
// ovl_statfs), which is a tmpfs on live systems and in moslab.
#pragma once

#include <cstdint>

#include "migrate/migrated/node/settings.h"

namespace drover {

/// In bytes: `spool-size-mb`, or less if the spool may be in memory. There it would take what jobs
/// have freed by leaving, and what they need to come home.
std::uint64_t spool_limit(const DaemonSettings& settings);

}  // namespace drover
