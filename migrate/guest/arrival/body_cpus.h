// On which of this node's CPUs a body runs: on all, with emulated numbers if its threads have
// others at home (remote-syscall/guest/cpu/cpu_numbers.h), or else on those whose numbers home has.
#pragma once

#include "migrate/guest/contents/hosted_contents.h"
#include "migrate/image/image.h"
#include "remote-syscall/guest/body/body.h"

namespace drover {

/// For a body that has its memory, which maps `contents`, but no other threads and no filter yet.
Status choose_cpus(Body& body, const Identity& identity, const Layout& layout,
                   const ProcessState& state, const HostedContents& contents, ContentSource& cache);

}  // namespace drover
