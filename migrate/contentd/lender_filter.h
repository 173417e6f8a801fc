// A lender parses a peer's data. This takes from it all that it does not need (seccomp(2)).
#pragma once

#include "common/result.h"

namespace drover {

/// From now on the caller, which has one thread, can only talk over the sockets that it has, and
/// read the descriptors that they bring. It can name no file, process or address, and map no code:
/// such calls fail with EPERM.
Status confine_lender();

}  // namespace drover
