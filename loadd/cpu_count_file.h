// The file from which the commands of a wide shell learn the cluster's CPUs (tools/wide/start.c).
// They cannot afford to ask loadd.
#pragma once

#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

class CpuCountFile {
 public:
  /// loadd opens it while it may still write to `run_dir`. It is empty until the first update.
  static Result<CpuCountFile> open(const std::string& run_dir);
  /// `nodes`: the answer to ListNodes.
  void update(const std::vector<local::Reply>& nodes);

 private:
  OwnedFd file_;
  long count_ = 0;
};

}  // namespace drover
