// job-parent's side of migrate/tracing_rights.h: as their ancestor it may trace the job's processes
// under Yama, and has one name migrated as its tracer when a deputy or taskd asks for that.
#pragma once

#include "common/local/socket.h"

namespace drover::borrow {

/// Answers one request on the listener. `job` has named migrated by itself, and is left alone.
void grant_tracing(LocalListener& listener, pid_t job);

}  // namespace drover::borrow
