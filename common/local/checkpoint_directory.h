// The directory that mosrun -C names. It may hold other things: Drover touches only entries whose
// names begin with "checkpoint".
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"

namespace drover {

/// mosrun holds a lock on it (flock(2)) for as long as the job runs.
inline constexpr char kCheckpointLock[] = "/checkpoint.lock";

/// Followed by Manifest::taken_ns, the name of an entry that exists for a moment while the job
/// stands still for that checkpoint (tools/mosrun/stream_watch.h).
inline constexpr std::string_view kCheckpointMark = "checkpoint.at-";

/// Followed by a number, a directory with what a restart has replaced. Drover never removes it.
inline constexpr char kUndonePrefix[] = "checkpoint.undone-";

/// An error unless it is a directory of the caller's.
Status check_own_directory(const std::string& directory);

/// Those of its checkpoints, newest first.
std::vector<std::uint64_t> checkpoint_numbers(const std::string& directory);
std::string checkpoint_path(const std::string& directory, std::uint64_t number);

}  // namespace drover
