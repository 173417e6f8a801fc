// Who the guest is: enter_guest_identity and confine_self of migrate/guest/sandbox/sandbox.h.
#include <grp.h>
#include <linux/capability.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>

#include "common/kernel_file.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/guest/sandbox/sandbox_init.h"

namespace drover {

namespace {

constexpr int kKept[] = {CAP_SETUID, CAP_SETGID, CAP_SYS_CHROOT};

Status must(long result, const char* what) {
  if (result < 0) return errno_error(std::string("guest identity: ") + what);
  return {};
}

/// So that not even an exec of something setuid could get them.
Status drop_bounding_set() {
  for (int capability = 0; prctl(PR_CAPBSET_READ, capability) >= 0; ++capability) {
    if (std::ranges::find(kKept, capability) != std::end(kKept)) continue;
    DROVER_CHECK(must(prctl(PR_CAPBSET_DROP, capability), "bounding set"));
  }
  return {};
}

}  // namespace

Status enter_guest_identity(std::uint32_t outer_uid) {
  DROVER_CHECK(drop_bounding_set());
  DROVER_CHECK(must(setgroups(0, nullptr), "setgroups"));
  DROVER_CHECK(must(prctl(PR_SET_KEEPCAPS, 1), "keep capabilities"));
  DROVER_CHECK(must(setresgid(outer_uid, outer_uid, outer_uid), "setresgid"));
  DROVER_CHECK(must(setresuid(outer_uid, outer_uid, outer_uid), "setresuid"));
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  __user_cap_data_struct data[2] = {};
  for (const int capability : kKept) data[0].permitted |= 1u << capability;
  data[0].effective = data[0].inheritable = data[0].permitted;
  DROVER_CHECK(must(syscall(SYS_capset, &header, data), "capset"));
  for (const int capability : kKept) {
    DROVER_CHECK(must(prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0), "ambient"));
  }
  return {};
}

Status enter_own_user_namespace() {
  const std::string uids = "0 " + std::to_string(geteuid()) + " 1";
  const std::string gids = "0 " + std::to_string(getegid()) + " 1";
  DROVER_CHECK(must(unshare(CLONE_NEWUSER), "user namespace"));
  DROVER_CHECK(write_kernel_file("/proc/self/setgroups", "deny"));
  DROVER_CHECK(write_kernel_file("/proc/self/uid_map", uids));
  return write_kernel_file("/proc/self/gid_map", gids);
}

bool has_one_id() { return read_kernel_text("/proc/self/setgroups") == "deny\n"; }

// It is one below that of nice(1), so that a task which runs that can be told from others.
void yield_to_owner() {
  constexpr int kGuestNiceness = 9;
  setpriority(PRIO_PROCESS, 0, std::max(kGuestNiceness, getpriority(PRIO_PROCESS, 0)));
  give_session_own_niceness();
}

void give_session_own_niceness() {
  if (const int nice = getpriority(PRIO_PROCESS, 0); nice > 0)
    static_cast<void>(write_kernel_file("/proc/self/autogroup", std::to_string(nice)));
}

Status make_guest_root(const std::string& root) {
  constexpr unsigned long kNothing = MS_NOSUID | MS_NODEV | MS_NOEXEC;
  const std::string proc = root + "/proc";
  DROVER_CHECK(must(unshare(CLONE_NEWNS), "mount namespace"));
  // What the node unmounts later is not to be kept by its guests.
  DROVER_CHECK(
      must(mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr), "make / a slave mount"));
  DROVER_CHECK(must(mount("guest-root", root.c_str(), "tmpfs", kNothing, "mode=0555,size=4k"),
                    "mount its root"));
  DROVER_CHECK(must(mkdir(proc.c_str(), 0555), "create its /proc"));
  DROVER_CHECK(
      must(mount("/proc", proc.c_str(), nullptr, MS_BIND | MS_REC, nullptr), "mount its /proc"));
  return must(
      mount(nullptr, root.c_str(), nullptr, MS_REMOUNT | MS_BIND | MS_RDONLY | kNothing, nullptr),
      "close its root");
}

Status enter_guest_root(const std::string& root) {
  DROVER_CHECK(must(chroot(root.c_str()), "enter its root"));
  return must(chdir("/"), "enter its root");
}

Status confine_self() {
  DROVER_CHECK(sandbox_init::keep_capabilities(0));
  DROVER_CHECK(must(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "no_new_privs"));
  DROVER_CHECK(sandbox_init::forbid_core_dumps());
  return must(prctl(PR_SET_DUMPABLE, 0), "unset dumpable");
}

}  // namespace drover
