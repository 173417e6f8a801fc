// A thread of the deputy that has the file system IDs of the job's user (setfsuid(2)), for files
// that have a server. Capabilities mean nothing to an NFS server, and a FUSE mount of a user
// namespace serves no ID that is not mapped there (fuse_get_req() in the kernel's fs/fuse/dev.c).
// A server may also be down for long, which must not look as if the deputy were stuck.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <vector>

#include "common/result.h"

namespace drover::user_thread {

/// Starts it for the rest of the program, which has no other thread yet and has CAP_SETUID and
/// CAP_SETGID; neither thread keeps those. `ids`: the user, the group, and supplementary groups.
Status start(const std::vector<id_t>& ids);

/// Has it do `work`, and waits. errno is as `work` has left it. If the thread has
/// not been started, the caller does the work.
void run(const std::function<void()>& work);

/// The same for work with a result. Unless `is_needed`, the caller does it.
template <class Work>
auto call(bool is_needed, const Work& work) {
  if (!is_needed) return work();
  std::optional<decltype(work())> result;
  run([&] { result.emplace(work()); });
  return *std::move(result);
}

/// Whether `run` calls keep_alive() for as long as it waits, and not only when the work does. That
/// is for a process that is away. One that is leaving is better off if its deputy is killed.
void allow_long_waits(bool are_allowed);

/// Whether the calling thread is in `run`.
bool is_awaited();

}  // namespace drover::user_thread
