// On a personal node a task's user namespace maps only the job's own user and group
// (user_namespaces(7)). The kernel would show all other owners as "nobody", and refuse to change
// their files. So the view tells the kernel that the job owns everything, and puts an index of the
// true owner into the upper bits of st_blocks. The tracer corrects each status before the task
// sees it.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string_view>

#include "common/process/tracing/traced_thread.h"
#include "migrate/tasks/sandbox/launcher.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

struct FileOwner {
  std::uint32_t uid = 0, gid = 0;
  auto operator<=>(const FileOwner&) const = default;
};

/// The lower bits count the blocks of files of up to 512 TiB. Index 0 stands for the job's IDs.
inline constexpr unsigned kOwnerIndexShift = 40;
/// By this extended attribute and an index, the view tells init a FileOwner.
inline constexpr std::string_view kOwnerAttribute = "system.drover_owner.";

/// In a user namespace, FUSE says that it has no ACLs and asks nobody (fuse_no_acl() in
/// fs/fuse/acl.c). So the tracer makes those calls itself, with the second prefix in place of the
/// first.
inline constexpr std::string_view kAclPrefix = "system.posix_acl_",
                                  kAclAlias = "system.drover_acl_";

class SingleId {
 public:
  explicit SingleId(const TaskIds& ids) : own_{ids.uid, ids.gid} {}

  static bool is_status_call(const Registers& call);
  /// For a thread that is stopped at the end of such a call.
  MaybeDiscard correct_status(const TracedThread& thread);
  /// For a call that sets IDs: whether it names only the job's. For others the kernel would say
  /// EINVAL. Nothing if it is another call.
  std::optional<bool> names_own_ids(const Registers& call) const;

 private:
  template <class Status, class Id, class Blocks>
  MaybeDiscard correct(pid_t thread, std::uint64_t address, Id Status::*uid, Id Status::*gid,
                       Blocks Status::*blocks);
  std::optional<FileOwner> owner_of(std::uint64_t index);

  FileOwner own_;
  std::map<std::uint64_t, FileOwner> owners_;
};

}  // namespace drover::tasks
