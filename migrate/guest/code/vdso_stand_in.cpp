#include "migrate/guest/code/vdso_stand_in.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>

#include "common/process/injection/memory_calls.h"
#include "migrate/image/foreign_vdso.h"

namespace drover {
namespace {

constexpr std::uint64_t kMostSize = 1 << 20;
constexpr std::uint64_t kExecutable = PROT_READ | PROT_EXEC;

Result<std::uint64_t> map(Injection& injection, ForeignAddress at, std::uint64_t size,
                          std::uint64_t protection, std::uint64_t more_flags) {
  return injection.call("mmap", SYS_mmap,
                        {at.value(), size, protection, MAP_PRIVATE | MAP_ANONYMOUS | more_flags,
                         static_cast<std::uint64_t>(-1), 0});
}

/// Where the page of system calls is: the process has it since it was on such a node before, or
/// gets it now.
Result<ForeignAddress> place_calls(Injection& injection, const ForeignMemory& memory,
                                   const Layout& layout) {
  const Bytes calls = calls_for_vdso();
  for (const Area& area : layout.areas) {
    if (area.kind != AreaKind::kAnonymous || area.protection != kExecutable) continue;
    Bytes there(calls.size());
    DROVER_CHECK(memory.read(area.range.start, there));
    if (there == calls) return area.range.start;
  }
  DROVER_TRY(const std::uint64_t start,
             map(injection, {}, calls.size(), PROT_READ | PROT_WRITE, 0));
  DROVER_CHECK(memory.write(ForeignAddress(start), calls));
  DROVER_CHECK(injection.call("mprotect", SYS_mprotect, {start, calls.size(), kExecutable}));
  return ForeignAddress(start);
}

}  // namespace

Status reserve_vdso(Injection& injection, const std::vector<SpecialArea>& specials) {
  for (const SpecialArea& s : specials) {
    if (s.range.size() > kMostSize) return malformed("layout: invalid vDSO");
    DROVER_CHECK(map(injection, s.range.start, s.range.size(), PROT_READ, MAP_FIXED_NOREPLACE));
  }
  return {};
}

Result<ForeignAddress> load_vdso(Injection& injection, const ForeignMemory& memory,
                                 const Layout& layout, Bytes vdso) {
  const auto place = std::ranges::find(layout.specials, "[vdso]", &SpecialArea::name);
  if (place == layout.specials.end() || place->range.size() != vdso.size()) {
    return malformed("layout: invalid vDSO");
  }
  DROVER_TRY(const ForeignAddress calls, place_calls(injection, memory, layout));
  DROVER_CHECK(lead_to_calls(vdso, calls));
  DROVER_CHECK(injection.call(call_to_allow(place->range, PROT_READ | PROT_WRITE)));
  DROVER_CHECK(memory.write(place->range.start, vdso));
  DROVER_CHECK(injection.call(call_to_allow(place->range, kExecutable)));
  return calls;
}

// The kernel leaves the registers of what it has interrupted on the stack of the handler
// (struct sigcontext: rip, eflags, cs and three more selectors).
Status check_returns_elsewhere(const ForeignMemory& memory, ForeignAddress stack_pointer,
                               ForeignRange vdso, std::span<const ForeignAddress> but) {
  constexpr std::size_t kDeepest = 256 << 10;  // a handler that calls deeper has a stack of its own
  constexpr std::uint64_t kUserCode = 0x33;
  const ForeignAddress start(stack_pointer.value() & ~std::uint64_t{7});
  Bytes stack(kDeepest);
  DROVER_TRY(const std::size_t size, memory.read_some(start, stack));
  std::vector<std::uint64_t> words(size / sizeof(std::uint64_t));
  std::memcpy(words.data(), stack.data(), words.size() * sizeof(std::uint64_t));
  for (std::size_t i = 0; i + 2 < words.size(); ++i) {
    if (vdso.contains(ForeignAddress(words[i])) && (words[i + 2] & 0xffff) == kUserCode &&
        std::ranges::count(but, ForeignAddress(words[i])) == 0) {
      return try_again("it was interrupted by a signal while reading a clock; try again");
    }
  }
  return {};
}

}  // namespace drover
