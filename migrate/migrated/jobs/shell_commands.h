// The commands of a job that is a shell, as after mosrun -w bash. Each has a report of its own, for
// mosstat --last. For everything else its processes belong to the shell's job.
//
// A command is a child of the shell, with its descendants. A shell with job control gives each
// pipeline a process group, and keeps what its prompt runs in its own (bash(1), JOB CONTROL).
#pragma once

#include "migrate/migrated/jobs/lineage.h"

namespace drover {

/// `child` has just been born.
void assign_shell_command(Lineage::Member& child, const Lineage::Member& parent);
/// The member has executed a program, so its process group has been set.
void identify_shell_command(Lineage::Member& member);
/// The command before that of `caller`, other than those that only show Drover's state. Null if
/// there is none, or the caller is in no such shell.
std::shared_ptr<const JobRoot> previous_shell_command(const Lineage::Member& caller);

}  // namespace drover
