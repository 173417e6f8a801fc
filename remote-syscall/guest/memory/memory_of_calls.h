// Whether a call that the body's kernel would execute is about memory that differs from home's
// (local_addresses.h).
#pragma once

#include "remote-syscall/guest/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// Whether the call would come to something else than at home. It may bring the body's
/// `file_mappings` up to date.
bool is_about_different_memory(Body& body, int number, const CallArguments& arguments);

/// Whether the kernel is to write memory that stays home when the thread ends: it clears its id
/// (set_tid_address(2)) and frees its robust futexes (get_robust_list(2)).
bool ends_in_memory_at_home(const Body& body, const BodyThread& thread);

}  // namespace drover
