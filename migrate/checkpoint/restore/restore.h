// Restarts a job from its newest whole checkpoint, with no rights but the caller's.
//
//   mosrun - restorer - init - the job's first process - ...
//
// The init and the job are in namespaces (namespaces.h) and in a session of their own. The restorer
// stays in mosrun's process group, and passes what is sent to that group on to all of the job.
#pragma once

#include "common/cpu/profile.h"
#include "common/local/restart.pb.h"
#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/checkpoint/manifest.pb.h"

namespace drover::checkpoint {

/// Comes back when all processes of the job have ended. What becomes of it is told to `mosrun`, but
/// for an error that comes back.
Status restore_job(const restart::Order& order, LocalSocket& mosrun);

/// The rule for moves (cpu_objection), with what follows from having no home to go back to: nobody
/// answers CPUID for the job, and the node must have all that it was not told to leave unused.
Status check_cpu(const Manifest& manifest, CpuProfile node);

}  // namespace drover::checkpoint
