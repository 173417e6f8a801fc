#include "migrate/checkpoint/rights/identity.h"

#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/process/proc_status.h"
#include "migrate/checkpoint/files/file_contents.h"

namespace drover::checkpoint {

Result<JobUser> user_of(const Order& order) {
  DROVER_TRY(const ProcStatus status, ProcStatus::read(order.pid()));
  if (status.decimal("Uid") != order.uid()) return denied("the job runs as another user by now");
  JobUser user{order.uid(), static_cast<gid_t>(status.decimal("Gid").value_or(-1))};
  while (const auto group = status.decimal("Groups", user.groups.size()))
    user.groups.push_back(static_cast<gid_t>(*group));
  return user;
}

Status act_for(const JobUser& user) {
  if (user.uid == 0) return {};
  if (::setgroups(user.groups.size(), user.groups.data()) < 0 || ::setgid(user.gid) < 0 ||
      ::seteuid(user.uid) < 0 || ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
    return errno_error("become the job's user");
  const std::uint64_t wanted = capability_bit(CAP_SYS_ADMIN) | capability_bit(CAP_DAC_READ_SEARCH);
  return Capabilities{0, Capabilities::own().permitted & wanted, 0}.apply();
}

Status become_user_of(const Order& order) {
  DROVER_TRY(const JobUser user, user_of(order));
  const auto& [uid, gid, groups] = user;
  if (uid == 0) return {};
  if (::prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) < 0 || ::setgroups(groups.size(), groups.data()) < 0 ||
      ::setgid(gid) < 0 || ::setuid(uid) < 0 || ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
    return errno_error("become the job's user");
  const std::uint64_t always = capability_bit(CAP_CHECKPOINT_RESTORE);
  const std::uint64_t for_criu = always | (order.traces() ? capability_bit(CAP_SYS_PTRACE) : 0);
  const Capabilities kept{always, for_criu | capability_bit(CAP_SYS_ADMIN), 0};
  DROVER_CHECK(kept.apply());
  return make_ambient(for_criu);
}

Result<OwnedFd> open_without_links(const std::string& directory) {
  DROVER_TRY(const NamedFile opened, NamedFile::open(directory, O_PATH | O_DIRECTORY));
  Capabilities own = Capabilities::own();
  const std::uint64_t admin = capability_bit(CAP_SYS_ADMIN);
  own.effective |= admin;
  DROVER_CHECK(own.apply());
  OwnedFd mount(
      ::open_tree(opened.fd.get(), "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH));
  mount_attr attributes{MOUNT_ATTR_NOSYMFOLLOW, 0, 0, 0};
  const bool is_made =
      mount && ::mount_setattr(mount.get(), "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0;
  const Error why = errno_error("mount " + directory);
  if (::geteuid() != 0)
    DROVER_CHECK(
        (Capabilities{own.effective & ~admin, own.permitted & ~admin, own.inheritable}.apply()));
  if (!is_made) return why;
  return mount;
}

}  // namespace drover::checkpoint
