// Protection keys of memory (pkeys(7)): which area is under which key is in the layout, each
// thread's rights are in its extended state. pkey_alloc(2), pkey_free(2) and pkey_mprotect(2) bring
// a process home, so P always has the program's keys, and a body those that its memory is under.
#pragma once

#include <cstdint>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "migrate/image/image.h"

namespace drover {

/// A bit for each key.
using KeySet = std::uint32_t;
constexpr KeySet key_bit(int key) { return KeySet{1} << key; }

/// Those that areas of the layout are under, but for 0, which all memory is under by itself.
KeySet keys_of(const Layout& layout);

/// The kernel puts memory that may only be executed under a key of its own, which is none of the
/// program's: whether this may be such memory.
bool may_be_under_own_key(const MemoryArea& area);
/// Takes that key off the areas, given those of the program.
void leave_out_own_keys(std::vector<MemoryArea>& areas, KeySet programs);
/// The same, asking the kernel whose keys they are. Uses the scratch.
Status leave_out_own_keys(std::vector<MemoryArea>& areas, Injection& injection,
                          const Scratch& scratch);

/// Has a body that has none allocate these.
Status allocate_keys(Injection& injection, KeySet keys);

}  // namespace drover
