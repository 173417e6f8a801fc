#include "migrate/migrated/guests/guest_uids.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/kernel_file.h"

namespace drover {
namespace {

/// The effective uids of all processes: those that their directories in /proc belong to.
std::set<uid_t> uids_in_use() {
  std::set<uid_t> uids;
  const auto pids = numbered_entries("/proc");
  if (!pids) return uids;
  for (const pid_t pid : *pids) {
    struct stat status {};
    if (::stat(fmt::format("/proc/{}", pid).c_str(), &status) == 0) uids.insert(status.st_uid);
  }
  return uids;
}

}  // namespace

Result<uid_t> GuestUids::take() {
  const std::set<uid_t> running = uids_in_use();
  for (std::uint32_t tried = 0; tried < pairs_; ++tried) {
    const uid_t uid = base_ + 2 * (next_++ % pairs_);
    if (used_.count(uid) || running.count(uid) || running.count(uid + 1)) continue;
    used_.insert(uid);
    return uid;
  }
  return refusal("has no free guest uid (guest-uid-count)");
}

void GuestUids::mark_used(uid_t uid) {
  used_.insert(uid);
  // The next to be given out comes after those that were last.
  if (uid >= base_ && (uid - base_) / 2 < pairs_) next_ = std::max(next_, (uid - base_) / 2 + 1);
}

}  // namespace drover
