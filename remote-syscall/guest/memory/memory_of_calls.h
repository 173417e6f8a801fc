// Whether a call that the body's kernel would execute is about memory that differs from home's
// (local_addresses.h).
#pragma once

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// Shared memory counts, and so does a base that is mapped.
bool has_file_in(const Body& body, ForeignRange range);

/// Whether the call would come to something else than at home.
bool is_about_different_memory(const Body& body, int number, const CallArguments& arguments);

/// Whether unmapping the pages of `range` would remove some mappings of a shared object that has
/// moved, and leave others.
bool unmaps_part_of_object(const Body& body, ForeignRange range);

/// Whether it makes or removes a guard region (madvise(2), MADV_GUARD_INSTALL).
bool is_about_guards(int number, const CallArguments& arguments);
/// Whether such a call may be executed here: an image has to carry the result.
bool fits_guards(const Body& body, const CallArguments& arguments);
std::uint64_t guard_pages(const CallArguments& arguments);

/// At home the process would have mapped at least so much. It is a power of two or 0, so that a
/// replay is likely to find the same.
std::uint64_t least_mapped_bytes(const Body& body);

/// Of munmap(2).
ForeignRange pages_to_unmap(const CallArguments& arguments);

/// Whether the kernel is to write memory that stays home when the thread ends: it clears its id
/// (set_tid_address(2)) and frees its robust futexes (get_robust_list(2)).
bool ends_in_memory_at_home(const Body& body, const BodyThread& thread);

}  // namespace drover
