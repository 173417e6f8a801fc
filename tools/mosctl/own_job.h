// A job that mosctl starts to try the cluster out.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "common/config.h"
#include "common/owned_fd.h"

namespace drover::mosctl {

/// It is a new program, because our own memory holds the node's keys. The other node can act here
/// as the job's user, so root's is that of one who owns nothing.
class OwnJob {
 public:
  OwnJob() = default;
  OwnJob(const OwnJob&) = delete;
  OwnJob& operator=(const OwnJob&) = delete;
  /// Kills its process group. That is not waited for: a deputy that hangs would keep it from us.
  ~OwnJob();

  /// `words`: the arguments of mosrun.
  Status start(const Options& options, std::vector<std::string> words);

  pid_t pid() const { return pid_; }
  /// The other end of its standard streams. A read gives up after half a minute.
  const OwnedFd& streams() const { return streams_; }

 private:
  pid_t pid_ = 0;
  OwnedFd streams_;
};

}  // namespace drover::mosctl
