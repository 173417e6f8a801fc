// With Yama's ptrace_scope at 1, a program without CAP_SYS_PTRACE may trace only its descendants,
// and processes that have named it or one of its ancestors by PR_SET_PTRACER (the kernel's
// admin-guide/LSM/Yama.rst). No child inherits that. So the jobs of a personal cluster run below a
// job-parent, which as their ancestor can have any of their processes name migrated.
#pragma once

#include <sys/types.h>

namespace drover {

/// What a job-parent is asked. It answers with one byte when it has tried.
struct TracingRequest {
  pid_t process = 0;
  pid_t tracer = 0;
};

bool has_job_parent(pid_t pid);

/// For a child of migrated. Whether Yama keeps it from tracing the process.
bool lacks_right_to_trace(pid_t pid);
/// If so, asks the job-parent and waits for it. A failure shows when the process is seized.
void obtain_right_to_trace(pid_t pid);

}  // namespace drover
