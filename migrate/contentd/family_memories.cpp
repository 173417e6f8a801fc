#include "migrate/contentd/family_memories.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "migrate/memory_limits.h"

namespace drover {

OwnedFd FamilyMemories::find(const std::string& name) const {
  const auto found = kept_.find(name);
  if (found == kept_.end()) return {};
  return OwnedFd(fcntl(found->second.file.get(), F_DUPFD_CLOEXEC, 0));
}

void FamilyMemories::keep(const std::string& name, OwnedFd file, Clock::time_point now) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0) return;
  const auto bytes = static_cast<std::uint64_t>(status.st_blocks) * S_BLKSIZE;
  kept_.try_emplace(name, Kept{std::move(file), bytes, now});
}

void FamilyMemories::expire(Clock::time_point now, const std::set<std::string>& in_use,
                            std::uint64_t available_bytes) {
  std::uint64_t unused_bytes = 0;
  for (auto& [name, kept] : kept_) {
    if (in_use.contains(name))
      kept.used = now;
    else
      unused_bytes += kept.bytes;
  }
  const bool are_too_large = unused_bytes > available_bytes / kAvailablePerUnused;
  std::erase_if(kept_, [&](const auto& entry) {
    return !in_use.contains(entry.first) && (are_too_large || entry.second.used + kLife <= now);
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
