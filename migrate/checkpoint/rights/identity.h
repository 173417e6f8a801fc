// The rights of a checkpointer: those of the job's user, and what CRIU needs besides.
#pragma once

#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"
#include "migrate/checkpoint/checkpointer.pb.h"
#include "migrate/checkpoint/rights/capabilities.h"

namespace drover::checkpoint {

struct JobUser {
  uid_t uid = 0;
  gid_t gid = 0;
  std::vector<gid_t> groups{};
};
Result<JobUser> user_of(const Order& order);

/// From root to the user's rights on files, with the capabilities of file_events.h permitted. The
/// real user stays root, so that the user can neither signal nor trace this process.
Status act_for(const JobUser& user);

/// From root to the user and groups of the job, unless that is root's. Programs that are executed
/// get CAP_CHECKPOINT_RESTORE, for /proc/PID/map_files, and if the order says so CAP_SYS_PTRACE.
Status become_user_of(const Order& order);

/// Opens a directory as a mount of its own, on which no symbolic link is followed: with
/// CAP_SYS_PTRACE, one that the user puts there could lead CRIU through /proc into the directories
/// of other users. Possible once after `become_user_of`.
Result<OwnedFd> open_without_links(const std::string& directory);

/// For the same reason we have that capability in effect only while we look at the job.
template <class Look>
auto with_ptrace(const Look& look) {
  const Capabilities before = Capabilities::own();
  Capabilities raised = before;
  raised.effective |= before.inheritable;
  static_cast<void>(raised.apply());
  auto seen = look();
  static_cast<void>(before.apply());
  return seen;
}

}  // namespace drover::checkpoint
