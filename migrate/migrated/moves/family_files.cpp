#include "migrate/migrated/moves/family_files.h"

#include <sys/mman.h>

#include <algorithm>

#include "common/process/proc_stat.h"
#include "migrate/process_status.h"

namespace drover {

// An exec gives a process another stack, unless addresses are not randomized. Its deputy then finds
// that it shares nothing.
const OwnedFd* FamilyFiles::of(pid_t pid) {
  const auto process = read_process(pid);
  const auto own = ProcStat::read(pid);
  if (!process || !own) return nullptr;
  const auto parent = ProcStat::read(process->parent);
  if (!parent || (*parent)[ProcStat::kStartStack] != (*own)[ProcStat::kStartStack]) return nullptr;
  const Family family{process->parent, (*parent)[ProcStat::kStartTicks], process->owner()};
  if (!files_.contains(family) && files_.size() == kMost)
    files_.erase(std::ranges::min_element(files_, {}, [](auto& one) { return one.second.used; }));
  File& file = files_[family];
  if (!file.fd) file.fd.reset(memfd_create("drover-family", MFD_CLOEXEC));
  file.used = EventLoop::Clock::now();
  file.expiry = loop_.after(kLife, [this, family] { files_.erase(family); });
  return file.fd ? &file.fd : nullptr;
}

}  // namespace drover
