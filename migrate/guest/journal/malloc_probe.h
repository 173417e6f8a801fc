// The probe that glibc's malloc makes once, when it first shrinks a thread's heap, and with that
// heap locked. When that is depends on races, so a replay may come to it although the lost body has
// not.
//
// If the open fails, malloc frees pages as under the kernel's default policy
// (check_may_shrink_heap() in glibc's sysdeps/unix/sysv/linux/malloc-sysdep.h). free() preserves
// errno since glibc 2.33 (malloc(3)).
#pragma once

#include <linux/seccomp.h>

#include "migrate/guest/arrival/mapped_away.h"

namespace drover {

/// Whether this openat(2) begins it. False for a program's own open of that file, and with a glibc
/// that is static or older than 2.34, whose file has another name.
bool begins_malloc_probe(const ForeignMemory& memory, const MappedAway& files,
                         const seccomp_data& open);

}  // namespace drover
