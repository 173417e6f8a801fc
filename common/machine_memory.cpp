#include "common/machine_memory.h"

#include <algorithm>
#include <fstream>
#include <limits>

#include "common/kernel_file.h"
#include "common/process/proc_status.h"

namespace drover {
namespace {

void skip_line(std::istream& file) {
  file.ignore(std::numeric_limits<std::streamsize>::max(), '\n');
}

MachineMemory read_meminfo(const std::string& path) {
  const ProcStatus lines(read_kernel_text(path));
  return {.total = lines.decimal("MemTotal").value_or(0) << 10,
          .available = lines.decimal("MemAvailable").value_or(0) << 10};
}

/// In bytes.
struct ZfsArc {
  std::uint64_t size = 0;
  std::uint64_t least_size = 0;
  std::uint64_t clean = 0;
  std::uint64_t machine_total = 0;
};

/// Two lines of heading, and then "NAME TYPE VALUE" in each.
ZfsArc read_arcstats(const std::string& path) {
  ZfsArc arc;
  std::ifstream file(path);
  skip_line(file);
  skip_line(file);
  std::string name;
  std::string type;
  for (std::uint64_t value = 0; file >> name >> type >> value;) {
    if (name == "size") arc.size = value;
    if (name == "c_min") arc.least_size = value;
    if (name == "memory_all_bytes") arc.machine_total = value;
    if (name.starts_with("mru_evictable_") || name.starts_with("mfu_evictable_"))
      arc.clean += value;
  }
  return arc;
}

}  // namespace

MachineMemory read_machine_memory(const std::string& root) {
  MachineMemory memory = read_meminfo(root + "/proc/meminfo");
  const ZfsArc arc = read_arcstats(root + "/proc/spl/kstat/zfs/arcstats");
  // With LXCFS a container has a meminfo of its own, but sees the ARC of its host. A hundredth is
  // allowed for a balloon that has changed the total between the two files.
  if (arc.machine_total > memory.total + memory.total / 100) return memory;
  const std::uint64_t spare = std::min(arc.clean, arc.size - std::min(arc.size, arc.least_size));
  memory.available += std::min(spare, memory.total - std::min(memory.total, memory.available));
  return memory;
}

}  // namespace drover
