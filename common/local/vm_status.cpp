#include "common/local/vm_status.h"

#include "common/clock.h"
#include "common/durable_file.h"

namespace drover {

std::string vm_status_path(const std::string& run_dir) { return run_dir + "/vms"; }

Result<local::VmStatus> read_vm_status(const std::string& run_dir) {
  constexpr std::chrono::milliseconds kValidFor = 6 * kVmPeriod;
  const std::string path = vm_status_path(run_dir);
  const auto text = read_small_file(path, kMostVmFileBytes);
  if (!text && text.error().code != ENOENT) return text.error();
  local::VmStatus status;
  if (text && !status.ParseFromString(*text)) return malformed(path + ": damaged");
  if (status.when_ms() < wall_clock_ms() - kValidFor.count())
    return unreachable("vmbalanced is not running on this node");
  return status;
}

}  // namespace drover
