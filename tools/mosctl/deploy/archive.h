// The self-contained archive that this mosctl was installed from (tools/install/archive).
#pragma once

#include <future>
#include <string>

#include "common/result.h"

namespace drover::mosctl {

struct Archive {
  /// Fails for a mosctl that was installed in another way.
  static Result<Archive> installed();

  std::string directory;
  std::string version;  ///< differs for each build
  std::string steps;    ///< the text of steps.sh
  /// The directory, packed when the first host needs it. Minimal systems have no tar, so bash
  /// unpacks it: each entry is a line "KIND SIZE NAME" and SIZE bytes. KIND is directory, file,
  /// program or link, and the last line is "end". To compress it would take longer than to send it
  /// over a cluster's network.
  std::shared_future<Result<std::string>> packed;
};

}  // namespace drover::mosctl
