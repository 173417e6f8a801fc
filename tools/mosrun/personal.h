// When mosrun needs a parent for its job (tools/borrow/job-parent_main.cpp): to borrow hosts for
// it, or so that a personal cluster can trace its processes under Yama.
#pragma once

#include "common/config.h"

namespace drover::mosrun {

/// Returns if the job needs none, or has one already. Otherwise this process becomes job-parent,
/// which runs `argv` again.
Status get_parent_if_needed(const Options& options, char** argv);

}  // namespace drover::mosrun
