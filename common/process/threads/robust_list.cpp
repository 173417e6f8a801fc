#include "common/process/threads/robust_list.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>

namespace drover {

bool holds_robust_futex_in(const std::vector<ForeignRange>& ranges, pid_t tid,
                           const ForeignMemory& memory) {
  struct Head {
    std::uint64_t first, futex_offset, pending;
  };
  std::uint64_t start = 0;
  std::size_t size = 0;
  if (ranges.empty() || syscall(SYS_get_robust_list, tid, &start, &size) != 0 || start == 0)
    return false;
  const auto is_inside = [&](std::uint64_t at) {
    return std::ranges::any_of(ranges,
                               [&](ForeignRange r) { return r.contains(ForeignAddress(at)); });
  };
  if (is_inside(start) || is_inside(start + size - 1)) return true;
  const auto head = memory.read_record<Head>(ForeignAddress(start));
  if (!head) return false;
  constexpr std::uint64_t kInheritsPriority = 1;  // a flag in the pointer
  const auto leads_inside = [&](std::uint64_t entry) {
    entry &= ~kInheritsPriority;
    return entry != 0 && (is_inside(entry) || is_inside(entry + head->futex_offset));
  };
  std::uint64_t entry = head->first;
  for (int i = 0; i < ROBUST_LIST_LIMIT && entry != start; ++i) {
    if (leads_inside(entry)) return true;
    const auto next = memory.read_record<std::uint64_t>(ForeignAddress(entry & ~kInheritsPriority));
    entry = next ? *next : start;
  }
  return leads_inside(head->pending);
}

}  // namespace drover
