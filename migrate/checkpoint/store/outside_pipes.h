// The pipes and sockets that a job has been given, as standard input or beside its streams. What
// has come through one cannot be had again, so a restart is right only if nothing has. A pipe whose
// writers have all gone is not among them: CRIU saves what is left in it.
#pragma once

#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/files/survey.h"

namespace drover::checkpoint {

/// At a checkpoint: notes in `survey` which of them may have been read. kUnmovable if one beside
/// the streams is known to be in use. `changes`: since `earlier`.
Status note_pipe_use(Survey& survey, const Manifest& earlier, const Changes& changes);
/// An empty standard input counts as having data if its writer is no ancestor of the job: it is
/// then the command before it in a pipeline, and not sshd or cron.
void note_awaited_input(pid_t root, Manifest& manifest);

/// Whether such a `stream`, or one of kNoStream, may have been read before the checkpoint.
bool has_read(const Manifest& manifest, std::uint32_t stream);
/// At a restart: whether we have only /dev/null for a standard input that had not ended.
bool lacks_input(const Manifest& manifest);

/// At a restart, in words. `has_same_input`: it is by the mosrun that still has the job's streams,
/// and has watched them itself.
std::vector<std::string> pipe_obstacles(const Manifest& manifest, const Changes& changes,
                                        bool has_same_input);

}  // namespace drover::checkpoint
