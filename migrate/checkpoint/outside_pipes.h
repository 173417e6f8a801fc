// The pipes and sockets that a job has been given, as standard input or beside its streams. What
// has come through one cannot be had again, so a restart is right only if nothing has. A pipe whose
// writers have all gone is not among them: CRIU saves what is left in it.
#pragma once

#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/change_log.h"
#include "migrate/checkpoint/survey.h"

namespace drover::checkpoint {

/// At a checkpoint: notes in `survey` whether standard input has been read. kUnmovable if another
/// such descriptor has been used. `changes`: since `earlier`.
Status note_pipe_use(Survey& survey, const Manifest& earlier, const Changes& changes);

/// Whether the job had read from such a standard input before the checkpoint.
bool has_read_input(const Manifest& manifest);

/// At a restart, in words. `has_same_input`: it is by the mosrun that still has the job's streams,
/// and has watched them itself.
std::vector<std::string> pipe_obstacles(const Manifest& manifest, const Changes& changes,
                                        bool has_same_input);

}  // namespace drover::checkpoint
