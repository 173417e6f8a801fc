// All deputies of a node count as one user, who has other uses for inotify instances and watches
// (inotify(7), "/proc interfaces"). So they take a quarter of both at most.
#pragma once

#include <cstdint>

#include "common/owned_fd.h"

namespace drover {

struct InotifyShare {
  /// Its `events` are not valid if the node's deputies have used up theirs.
  static InotifyShare take();

  OwnedFd slot;
  OwnedFd events;  ///< an instance that does not block
  std::uint64_t most_watches = 0;
};

}  // namespace drover
