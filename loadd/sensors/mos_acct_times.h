// Processes' CPU times from the kernel module mos_acct: one question a process, however many
// threads it has, and threads that have ended are counted.
#pragma once

#include <memory>

#include "common/result.h"
#include "kmod/client/kernel_accounting.h"
#include "loadd/sensors/process_times.h"

namespace drover {

/// Fails if the module is not loaded, or does not tell us of everybody's processes. `kernel`
/// outlives it.
Result<std::unique_ptr<ProcessTimes>> mos_acct_times(KernelAccounting& kernel);

}  // namespace drover
