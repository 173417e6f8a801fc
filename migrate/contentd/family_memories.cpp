#include "migrate/contentd/family_memories.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

#include "migrate/memory_limits.h"

namespace drover {

OwnedFd FamilyMemories::find(const std::string& name) const {
  const auto found = kept_.find(name);
  if (found == kept_.end()) return {};
  return OwnedFd(fcntl(found->second.file.get(), F_DUPFD_CLOEXEC, 0));
}

bool FamilyMemories::has_room(std::uint64_t size, std::uint64_t available_bytes) const {
  const std::uint64_t most = available_bytes / kAvailablePerKept;
  return kept_.size() < kMost && size <= most && bytes_ <= most - size;
}

void FamilyMemories::keep(const std::string& name, OwnedFd file, std::uint64_t size,
                          Clock::time_point now) {
  if (kept_.try_emplace(name, Kept{std::move(file), size, now}).second) bytes_ += size;
}

void FamilyMemories::expire(Clock::time_point now, std::uint64_t available_bytes) {
  const bool are_too_large = bytes_ > 2 * available_bytes / kAvailablePerKept;
  std::erase_if(kept_, [&](const auto& entry) {
    const bool goes = are_too_large || entry.second.since + kLife <= now;
    if (goes) bytes_ -= entry.second.size;
    return goes;
  });
}

std::uint64_t memory_left_on_node() {
  static const auto groups = cgroups_of(getpid());
  const MachineMemory machine = read_machine_memory();
  std::uint64_t least = machine.available;
  if (!groups) return least;
  for (const MemoryDomain& domain : read_memory_domains(*groups, machine, 0))
    least = std::min(least, domain.available);
  return least;
}

}  // namespace drover
