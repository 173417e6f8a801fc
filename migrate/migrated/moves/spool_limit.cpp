#include "migrate/migrated/moves/spool_limit.h"

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>

#include "common/file_systems.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/programs/spawn_cgroup.h"

namespace drover {
namespace {

constexpr std::uint64_t kMemoryPerSpoolByte = 16;

bool may_be_in_memory(const std::string& directory) {
  struct statfs found {};
  if (::statfs(directory.c_str(), &found) != 0) return false;
  return file_systems::has(found.f_type, file_systems::kInMemory) ||
         found.f_type == OVERLAYFS_SUPER_MAGIC;
}

}  // namespace

std::uint64_t spool_limit(const DaemonSettings& settings) {
  if (!may_be_in_memory(settings.spool_dir)) return settings.spool_bytes;
  static const std::string top = top_memory_cgroup();
  return std::min(settings.spool_bytes, read_node_memory(top).total / kMemoryPerSpoolByte);
}

}  // namespace drover
