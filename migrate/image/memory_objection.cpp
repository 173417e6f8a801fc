#include "migrate/image/memory_objection.h"

#include "migrate/image/capture.h"
#include "migrate/image/shared_memory.h"

namespace drover {

Why objection_of_memory(pid_t pid) {
  auto areas = read_memory_areas(pid);
  if (!areas) return {};  // it has just ended
  Status can = check_areas_can_move(*areas);
  if (can) can = OthersWithMemory(pid).mark(*areas);
  // The processes of other users, which the caller may not look at, can hardly have its memory.
  return can || can.error().code == EACCES ? Why() : Why::of(can.error());
}

}  // namespace drover
