// Which jobs have lost a process. An exit status does not tell: that of `prog | sort` is sort's.
// A loss counts for the process's job and for all jobs around it (mosrun under mosrun), and is
// written down with their records.
#pragma once

#include "migrate/migrated/jobs/jobs.h"

namespace drover {

/// Drover has killed the process or lost its output. Only the first call counts: a later one may
/// come when its job has been restarted.
void note_lost_process(JobRegistry& jobs, Job& process);
/// The process was away, and has ended while no migrated was there to hear how.
void note_unseen_end(JobRegistry& jobs, const Job& process);
/// The job goes on from a checkpoint, which makes good what the jobs around it have lost with it.
void note_restart(JobRegistry& jobs, const Job& restarted);

}  // namespace drover
