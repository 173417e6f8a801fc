// The processes that other nodes' jobs run in here.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// Finds them by the groups that migrated makes for them (kGuestsCgroup).
class GuestProcesses {
 public:
  explicit GuestProcesses(const KernelFiles& files);

  /// Looks for the guest programs and what they run.
  const std::vector<pid_t>& find();
  /// What was found last.
  const std::vector<pid_t>& found() const { return pids_; }
  /// CPU time that all guests have used, also those that have ended; nothing if that is not known.
  std::optional<std::uint64_t> cpu_time_ns() const;

 private:
  const KernelFiles& files_;
  std::vector<std::string> groups_;       // where they may be, in each hierarchy
  std::vector<std::string> usage_paths_;  // those of version 2 first
  std::vector<pid_t> pids_;
};

}  // namespace drover
