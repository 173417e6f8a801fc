#include "remote-syscall/guest/memory/memory_of_calls.h"

#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <string>
#include <vector>

#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"
#include "common/process/threads/robust_list.h"
#include "remote-syscall/guest/memory/split_memory.h"
#include "remote-syscall/table/local_addresses.h"

namespace drover {
namespace {

/// A byte at least: mremap(2) takes the length 0 for the mapping that is there.
ForeignRange bytes_at(std::uint64_t address, std::uint64_t length) {
  length = std::min(std::max<std::uint64_t>(length, 1), UINT64_MAX - address);
  return {ForeignAddress(address), ForeignAddress(address + length)};
}

ForeignRange range_of_use(const AddressUse& use, const CallArguments& arguments) {
  const ArgumentLength& length = use.length;
  // A mapping may be larger than any buffer, at whose limit `bytes` stops counting.
  const bool is_size = length.source == ArgumentLength::kSize;
  return bytes_at(arguments[use.argument],
                  is_size ? arguments[length.argument] : length.bytes(arguments));
}

bool any_overlaps(const std::vector<ForeignRange>& ranges, ForeignRange range) {
  return std::ranges::any_of(ranges, [&](ForeignRange r) { return r.overlaps(range); });
}

/// mremap(2) refuses a range in several mappings, unless it only shrinks that in place.
bool remaps_split_memory(const Body& body, int number, const CallArguments& arguments) {
  return number == SYS_mremap &&
         (arguments[2] > arguments[1] || (arguments[3] & (MREMAP_FIXED | MREMAP_DONTUNMAP)) != 0) &&
         is_split_here(body, bytes_at(arguments[0], std::min(arguments[1], arguments[2])));
}

/// What cannot be read, or is too much, the kernel refuses here as at home.
bool contents_name_memory_at_home(const Body& body, AddressUse::Contents contents,
                                  ForeignRange range) {
  if (contents == AddressUse::kSignalStack) {
    const auto stack = body.memory.read_record<stack_t>(range.start);
    return stack && (stack->ss_flags & SS_DISABLE) == 0 &&
           body.has_at_home(
               bytes_at(reinterpret_cast<std::uint64_t>(stack->ss_sp), stack->ss_size));
  }
  if (contents != AddressUse::kFutexes || range.size() > FUTEX_WAITV_MAX * sizeof(futex_waitv))
    return false;
  // The kernel takes them one by one, and may come upon such a one before one that it cannot read.
  std::vector<futex_waitv> futexes(range.size() / sizeof(futex_waitv));
  body.memory.read_as_process(range.start, std::as_writable_bytes(std::span(futexes)));
  return std::ranges::any_of(futexes, [&](const futex_waitv& futex) {
    return body.has_at_home(bytes_at(futex.uaddr, sizeof(std::uint32_t)));
  });
}

}  // namespace

// mremap(2) is how realloc(3) grows a large block, so the kernel is asked for the mappings only if
// there may be a file's.
bool has_file_in(const Body& body, ForeignRange range) {
  if (!any_overlaps(body.file_mappings, range)) return false;
  const auto maps = read_proc_file("/proc/" + std::to_string(body.pid) + "/maps");
  if (const auto areas = maps ? parse_maps(*maps) : maps.error()) body.note_file_mappings(*areas);
  return any_overlaps(body.file_mappings, range);
}

bool is_about_different_memory(const Body& body, int number, const CallArguments& arguments) {
  if (remaps_split_memory(body, number, arguments)) return true;
  return std::ranges::any_of(local_addresses(number).all(), [&](const AddressUse& use) {
    if (use.only_if && !use.only_if->holds(arguments, body.home_pid)) return false;
    const ForeignRange range = range_of_use(use, arguments);
    if ((use.differs_in & kLockedMemory) != 0 && any_overlaps(body.locked, range)) return true;
    if ((use.differs_in & kMemoryOfFile) != 0 && has_file_in(body, range)) return true;
    if ((use.differs_in & kMemoryOfBase) != 0 && any_overlaps(body.of_base, range) &&
        has_file_in(body, range))
      return true;
    if ((use.differs_in & kMovedShared) != 0 && unmaps_part_of_object(body, range)) return true;
    return (use.differs_in & kMemoryAtHome) != 0 && !body.stays_home.empty() &&
           (body.has_at_home(range) || contents_name_memory_at_home(body, use.contents, range));
  });
}

// The object may have been unmapped as a whole, and ordinary memory have taken its place.
bool unmaps_part_of_object(const Body& body, ForeignRange range) {
  auto view = std::ranges::partition_point(
      body.shared_views, [&](const SharedView& v) { return v.range.end <= range.start; });
  for (; view != body.shared_views.end() && view->range.start < range.end; ++view) {
    const bool is_whole =
        range.start <= view->all.start && view->all.end.value() - kPageSize < range.end.value();
    if (!is_whole) return has_file_in(body, range);
  }
  return false;
}

bool is_about_guards(int number, const CallArguments& arguments) {
  const auto advice = static_cast<std::uint32_t>(arguments[2]);
  return number == SYS_madvise && (advice == kMadvGuardInstall || advice == kMadvGuardRemove);
}

bool fits_guards(const Body& body, const CallArguments& arguments) {
  const ForeignRange range = bytes_at(arguments[0], arguments[1]);
  return guard_pages(arguments) <= body.guard_pages_left && !body.has_at_home(range) &&
         !has_file_in(body, range);
}

std::uint64_t guard_pages(const CallArguments& arguments) {
  return (bytes_at(arguments[0], arguments[1]).size() - 1) / kPageSize + 1;
}

std::uint64_t least_mapped_bytes(const Body& body) {
  constexpr std::uint64_t kMostForVdso = 1 << 20;
  const auto status = ProcStatus::read(body.pid);
  const std::uint64_t mapped = status ? status->decimal("VmSize").value_or(0) << 10 : 0;
  return std::bit_floor(mapped - std::min(mapped, body.scratch.range().size() + kMostForVdso));
}

ForeignRange pages_to_unmap(const CallArguments& arguments) {
  const std::uint64_t length = (arguments[1] + kPageSize - 1) / kPageSize * kPageSize;
  return {ForeignAddress(arguments[0]), ForeignAddress(arguments[0] + length)};
}

bool ends_in_memory_at_home(const Body& body, const BodyThread& thread) {
  return !body.stays_home.empty() &&
         (body.has_at_home(bytes_at(thread.clear_child_tid, 1)) ||
          holds_robust_futex_in(body.stays_home, thread.tid, body.memory));
}

}  // namespace drover
