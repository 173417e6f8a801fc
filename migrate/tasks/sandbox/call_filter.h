// The seccomp filter of a task. It allows the calls that reach nothing but the task's own processes
// and its view; all others stop for the tracer (traced_calls.h). A user notification would not do:
// a signal can interrupt it (seccomp_unotify(2)), and kill(2) or uname(2) must not fail with EINTR.
#pragma once

#include <linux/filter.h>

#include <cstdint>
#include <vector>

namespace drover::tasks {

/// The event message of a stop for a call of a 32-bit program.
inline constexpr std::uint32_t kOtherArchitecture = 1;

/// `with_labels`: home or the node has SELinux, which answers for labels and contexts without
/// asking the view. `with_single_id`: see single_id.h.
std::vector<sock_filter> task_filter(bool with_labels, bool with_single_id);
/// False, with errno, if it fails.
bool install_filter(std::vector<sock_filter>& code);

}  // namespace drover::tasks
