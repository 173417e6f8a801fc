// The line that tells the user of a restart.
#pragma once

#include <string>

#include "common/local/restart.pb.h"
#include "migrate/checkpoint/manifest.pb.h"

namespace drover::checkpoint {

/// Writes `words` to standard error, unless that is one of the job's files: the job goes on at the
/// offset that it had, and would write over them. After the loss of a node, when the job is in the
/// middle of its output, only a terminal gets them. Otherwise they are appended to
/// checkpoint.restarts in the job's directory.
void write_restart_note(const restart::Order& order, const Manifest& manifest,
                        const std::string& words);

}  // namespace drover::checkpoint
