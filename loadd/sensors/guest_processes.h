// The processes that other nodes' jobs run in here.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// Finds them by the groups that migrated makes for them (kGuestsCgroup). A personal node has none:
/// there they descend from the migrated that was started beside this program.
class GuestProcesses {
 public:
  GuestProcesses(const KernelFiles& files, bool is_personal);

  /// Looks for the guest programs and what they run.
  const std::vector<pid_t>& find();
  /// What was found last.
  const std::vector<pid_t>& found() const { return pids_; }
  /// CPU time that all guests have used, also those that have ended; nothing if that is not known.
  std::optional<std::uint64_t> cpu_time_ns() const;

 private:
  void find_by_ancestry();
  std::vector<pid_t> children_of(pid_t pid) const;
  std::vector<pid_t> children_named(pid_t pid, std::initializer_list<std::string_view> names) const;

  const KernelFiles& files_;
  const bool is_personal_;
  std::map<pid_t, std::uint64_t> tree_times_ns_;  // of each guest program and its descendants
  std::uint64_t summed_ns_ = 0;                   // the growth of those
  std::vector<std::string> groups_;               // where they may be, in each hierarchy
  std::vector<std::string> usage_paths_;          // those of version 2 first
  std::vector<pid_t> pids_;
};

}  // namespace drover
