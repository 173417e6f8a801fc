// How much memory the machine has, and how much of it programs can still get.
#pragma once

#include <cstdint>
#include <string>

namespace drover {

/// In bytes; 0 for what the kernel does not say.
struct MachineMemory {
  std::uint64_t total = 0;
  std::uint64_t available = 0;
};

/// From /proc below `root`: MemAvailable (proc_meminfo(5)), and what ZFS would give up of its
/// cache, the ARC. That is no page cache, so the kernel counts it as used, and it grows to half of
/// the memory or more. ZFS frees its clean buffers down to a least size (arc_evictable_memory in
/// OpenZFS's module/os/linux/zfs/arc_os.c).
MachineMemory read_machine_memory(const std::string& root = "");

}  // namespace drover
