// How vmbalanced tells loadd and the tools what it sees: by a file in run-dir. It has no socket, so
// nobody can give it an order.
#pragma once

#include <chrono>
#include <string>

#include "common/local/vms.pb.h"
#include "common/result.h"

namespace drover {

/// It is written so often.
inline constexpr std::chrono::seconds kVmPeriod{5};
/// Of the status or the history; 100,000 VMs fit.
inline constexpr std::size_t kMostVmFileBytes = 32 << 20;

std::string vm_status_path(const std::string& run_dir);

/// kUnreachable if there is none, or only an old one.
Result<local::VmStatus> read_vm_status(const std::string& run_dir);

}  // namespace drover
