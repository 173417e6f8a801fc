#include "migrate/guest/journal/malloc_probe.h"

#include <array>

namespace drover {

bool begins_malloc_probe(const ForeignMemory& memory, const MappedAway& files,
                         const seccomp_data& open) {
  constexpr auto kPath = std::to_array("/proc/sys/vm/overcommit_memory");
  const ForeignAddress at(open.args[1]);
  std::array<char, kPath.size()> path{};
  if (!memory.read(at, std::as_writable_bytes(std::span(path))) || path != kPath) return false;
  const Content* const holder = files.content_at(at);
  return holder != nullptr && holder->path.ends_with("/libc.so.6");
}

}  // namespace drover
