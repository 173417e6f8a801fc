// The addresses at which a process that is away gets pages that it shares with others, as from
// sem_open(3) (docs/internals/protocol.md, "Files that are mapped away"). They are fixed, since a
// body's seccomp filter has to know them and cannot be extended.
#pragma once

#include <cstdint>

#include "common/foreign_address.h"

namespace drover {

/// All that stays home of one process. Each access takes a way there and back, so with more of it a
/// program would hardly get on.
inline constexpr std::uint64_t kMostMemoryAtHome = 256 << 10;
inline constexpr std::uint32_t kHomePages = kMostMemoryAtHome / kPageSize;

/// Far from where kernels, loaders and runtimes map. It is in the middle of its 4 GiB, so the upper
/// half of an address tells whether a range under 2 GiB can reach these pages.
inline constexpr ForeignAddress kFirstHomePage(0x4700'8000'0000);

/// A page lies between two of them, or the kernel might join their mappings.
constexpr ForeignRange home_page(std::uint32_t number) {
  const ForeignAddress start = kFirstHomePage + 2 * kPageSize * number;
  return {start, start + kPageSize};
}

}  // namespace drover
