// The program process-holder: it keeps stopped the processes that migrated names, each of whose
// busy threads is held by a thread of its own. It decides nothing.
#pragma once

#include "common/local/socket.h"

namespace drover {

/// Takes order::HoldProcesses from the socket until that ends, and answers each. Gives the exit
/// status.
int serve_as_holder(LocalSocket migrated);

}  // namespace drover
