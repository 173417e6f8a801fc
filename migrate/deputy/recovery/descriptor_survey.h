// Finds out what P's descriptors are and who else has them, for a rerun (proc_pid_fdinfo(5),
// kcmp(2)). It looks at all descriptors of all processes, and calls keep_alive() meanwhile.
#pragma once

#include "migrate/deputy/protection/unread_output.h"
#include "migrate/journal/rerun_messages.h"

namespace drover {

/// Fills in the descriptors and the interests. `facts` has the time of the image. P is in no call.
Status survey_descriptors(pid_t pid, HomeFiles& files, UnreadOutput& output, ProcessFacts& facts);

}  // namespace drover
