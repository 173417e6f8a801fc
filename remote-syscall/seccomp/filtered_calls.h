// What a process's own seccomp filters mean for the calls that it makes while away, and for those
// that Drover makes in it. P keeps the filters, and they are never suspended.
#pragma once

#include "remote-syscall/seccomp/filters.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// Whether the call may be served as that of a process without filters. It has to be allowed
/// wherever its buffers are, for P has them at other addresses.
bool passes(const SeccompFilters& filters, int number, const CallArguments& arguments);

/// The result of one that does not pass. Nothing: only home's kernel can deal with it.
std::optional<std::int64_t> result_of_denied(const SeccompFilters& filters, int number,
                                             const CallArguments& arguments);

/// An error that names a call which Drover has to make in the process, and cannot.
Status check_allows_moves(const SeccompFilters& filters);

/// Whether the deputy may look up, read and write files in the process's place.
bool allows_shortcuts(const SeccompFilters& filters);

}  // namespace drover
