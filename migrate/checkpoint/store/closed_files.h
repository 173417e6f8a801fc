// The files that a job does not have open, but may well change before its next checkpoint: those
// that it has changed before, their neighbours, and what is below its working directories.
#pragma once

#include <cstddef>

#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/files/survey.h"

namespace drover::checkpoint {

/// Each costs the job's pause one lstat(2). A directory is listed wholly or not at all.
inline constexpr std::size_t kMostOwnFiles = 100'000;
inline constexpr std::size_t kMostNeighbours = 20'000;

/// Adds them to `survey`. `earlier`: the last checkpoint, and `changes` what has happened since.
void add_closed_files(Survey& survey, const Manifest& earlier, const Changes& changes);

/// Whether it is one of the things that Drover keeps in a directory of checkpoints.
bool is_checkpoint_entry(const std::string& path);

}  // namespace drover::checkpoint
