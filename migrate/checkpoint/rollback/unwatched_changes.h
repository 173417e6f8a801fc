// Where directories are marked one by one (file_events.h), there may be too many, and other
// machines may make more. The change log says which were watched, and a restart looks through the
// others for what has changed since the checkpoint. A ctime does not tell who has done that, so
// nothing there is undone.
//
// A change stands in the way if it is of the time when the job ran, and to a file of the user's
// that is not in a hidden directory. Of others the user is only told: a browser's cache or a
// colleague's work would prevent every restart.
#pragma once

#include <chrono>

#include "migrate/checkpoint/rollback/rollback_plan.h"

namespace drover::checkpoint {

struct UnwatchedChanges {
  std::vector<std::string> obstacles;  ///< in words
  std::vector<std::string> notes;
};

/// A file server may have a billion files, or be down. A note says where the search has ended.
inline constexpr std::chrono::seconds kUnwatchedPatience{60};

/// Those that `plan` does not deal with. `renamed`: RenamedDirectories::missing. The caller has one
/// thread.
Result<UnwatchedChanges> find_unwatched_changes(
    const Manifest& manifest, const Changes& changes, const RollbackPlan& plan,
    const std::set<std::string>& renamed, ServerClocks& clocks,
    std::chrono::milliseconds patience = kUnwatchedPatience);

}  // namespace drover::checkpoint
