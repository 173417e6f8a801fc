// The init process of a restarted job (restore.h). It has CRIU restore the job as its child, reaps
// orphans, and tells mosrun how the job has ended. When it ends, the kernel kills all that is left.
#pragma once

#include <sys/types.h>

#include <string>

#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/images/images.h"
#include "migrate/checkpoint/store/store.h"

namespace drover::checkpoint {

struct InitSettings {
  std::string criu;
  std::string images;     ///< the store's draft, with adapted images
  JobPids pids;           ///< of those images
  ChangeRecord next_log;  ///< of the RollbackPlan
};

/// For the caller of make_namespaces: starts the init, and passes signals on to the job until that
/// has ended.
Status run_job_init(const InitSettings& settings, const Checkpoint& checkpoint, Store store,
                    LocalSocket& mosrun);

}  // namespace drover::checkpoint
