// The change log names a file by the path that it had at the time. If another process has renamed
// its directory since, that path leads nowhere, and the job would repeat a change that the restart
// has not undone. A directory that was removed is no such obstacle, so it has to be found: by its
// handle, among those of the checkpoint and beside its old name. Where a restart searches a whole
// mount (unwatched_changes.h), it is looked for there, too.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "migrate/checkpoint/rollback/rollback_plan.h"

namespace drover::checkpoint {

struct RenamedDirectories {
  std::vector<std::string> obstacles;  ///< in words
  std::set<std::string> missing;       ///< handles of those that were not found
};

RenamedDirectories find_renamed_directories(const Manifest& manifest, const Changes& changes,
                                            const RollbackPlan& plan);

/// `path`: where it is now.
std::string renamed_obstacle(const std::string& path);

}  // namespace drover::checkpoint
