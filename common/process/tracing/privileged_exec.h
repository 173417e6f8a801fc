// A program that is set-user-ID or set-group-ID, or has file capabilities, gets no privileges if it
// is executed under a tracer without CAP_SYS_PTRACE (cap_bprm_creds_from_file() in the kernel's
// security/commoncap.c). A tracer learns which program it is only after the exec. So such a program
// is executed a second time, untraced, before it has made a system call of its own.
#pragma once

#include "common/process/tracing/traced_thread.h"

namespace drover {

/// Whether this tracer may have cost the process privileges at its last exec.
bool may_have_lost_privileges(pid_t pid);

/// Detaches from a process that is stopped before the first instruction of its program, with
/// PTRACE_O_TRACESYSGOOD. It has the privileges that it would have had untraced.
Status detach_after_exec(TracedThread thread);

}  // namespace drover
