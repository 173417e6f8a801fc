// Makes the spool give way to whoever fills its disk, and removes what dead deputies have left.
//
// The kernel tells nobody that a disk is getting full, so this polls, the more often the less is
// free. It has a thread of its own: to free a large file takes long.
#pragma once

#include <thread>

#include "migrate/migrated/node/settings.h"

namespace drover {

/// Works until the result is destroyed.
std::jthread start_spool_keeper(const DaemonSettings& settings);

}  // namespace drover
