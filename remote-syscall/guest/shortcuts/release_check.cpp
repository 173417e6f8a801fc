#include "remote-syscall/guest/shortcuts/release_check.h"

#include <elf.h>

#include <algorithm>
#include <utility>

#include "common/exceptions.h"
#include "common/process/memory/memory_map.h"

namespace drover {
namespace {

// A body's mappings have no names. The module's symbols are in the mapping before its code, or in
// that.
bool is_in_multiprocessing(const ForeignMemory& memory, ForeignAddress code) {
  constexpr std::string_view kSymbol = exceptions::kPythonReleaseCheck.mark;
  const auto areas = read_mappings(memory.pid());
  if (!areas) return false;
  const auto area =
      std::ranges::find_if(*areas, [&](const MemoryArea& one) { return one.range.contains(code); });
  if (area == areas->end() || area == areas->begin()) return false;
  const auto names_it = [&](const MemoryArea& one) {
    std::string front(2 * kPageSize, '\0');
    front.resize(memory.read_as_process(one.range.start, std::as_writable_bytes(std::span(front))));
    return front.starts_with(ELFMAG) && front.find(kSymbol) != std::string::npos;
  };
  return names_it(*area) || names_it(*(area - 1));
}

}  // namespace

// That function has nothing else on the stack.
bool ReleaseCheck::note_load(const Registers& registers) {
  const auto caller = memory_.read_record<std::uint64_t>(ForeignAddress(registers.rsp));
  last_caller_ = caller ? *caller : 0;
  return exceptions::kPythonReleaseCheck.note_if(std::ranges::contains(callers_, last_caller_));
}

void ReleaseCheck::note_post() {
  const std::uint64_t caller = std::exchange(last_caller_, 0);
  if (caller == 0 || std::ranges::contains(callers_, caller) || searches_left_ == 0) return;
  --searches_left_;
  if (is_in_multiprocessing(memory_, ForeignAddress(caller))) callers_.push_back(caller);
}

}  // namespace drover
