// The vDSO of a home whose kernel is another one than this node's, in a body here.
//
// A program knows its vDSO by address: it keeps pointers to the functions in there. So the body has
// a copy of home's at its place, whose functions lead to system calls that do the same. These stand
// in a page of the program's own, which goes with it: whatever it has been interrupted in by a
// signal, it can go on with everywhere.
#pragma once

#include <optional>
#include <string>

#include "common/foreign_address.h"
#include "common/result.h"
#include "common/wire.h"

namespace drover {

/// This process's own vDSO.
Result<ByteView> own_vdso();

/// What names a vDSO's build: its notes (the build id is one) and its size. Not its bytes: the
/// kernel patches them for the CPU, without moving anything. Empty if it is no vDSO.
std::string vdso_build(ByteView vdso);

/// The offset of a function; nothing if the vDSO has none of that name. Refuses one that is shorter
/// than `least_bytes`, and what does not look like a vDSO.
Result<std::optional<std::uint64_t>> find_vdso_function(ByteView vdso, std::string_view name,
                                                        std::size_t least_bytes);

/// The page of system calls. It is the same everywhere.
Bytes calls_for_vdso();

/// Leads the functions of a vDSO to the page of system calls at `calls`. Nothing else of it
/// changes: who has been stopped further inside goes on there. Refuses what does not look like a
/// vDSO.
Status lead_to_calls(std::span<std::byte> vdso, ForeignAddress calls);

}  // namespace drover
