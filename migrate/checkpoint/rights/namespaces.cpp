#include "migrate/checkpoint/rights/namespaces.h"

#include <fmt/format.h>
#include <linux/capability.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/kernel_file.h"
#include "common/process/pidfd.h"
#include "common/process/time/clock_offsets.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/rights/capabilities.h"
#include "migrate/process_status.h"

namespace drover::checkpoint {
namespace {

/// To choose pids, to restore a bounding set, and to trace under Yama.
constexpr std::uint64_t kCriuInside = capability_bit(CAP_CHECKPOINT_RESTORE) |
                                      capability_bit(CAP_SETPCAP) | capability_bit(CAP_SYS_PTRACE);

Status make_user_namespace() {
  const uid_t uid = ::geteuid();
  const gid_t gid = ::getegid();
  if (::unshare(CLONE_NEWUSER) < 0) return errno_error("unshare");
  DROVER_CHECK(write_kernel_file("/proc/self/setgroups", "deny"));
  DROVER_CHECK(write_kernel_file("/proc/self/uid_map", fmt::format("{0} {0} 1", uid)));
  DROVER_CHECK(write_kernel_file("/proc/self/gid_map", fmt::format("{0} {0} 1", gid)));
  return make_ambient(kCriuInside);
}

}  // namespace

Status make_namespaces(const JobClocks& clocks) {
  DROVER_TRY(const ClockOffsets own, ClockOffsets::own());
  if (const Status made = ::geteuid() == 0 ? Status{} : make_user_namespace(); !made)
    return made.error().within("a restart needs a user namespace, which this machine refuses");
  if (::unshare(CLONE_NEWPID | CLONE_NEWTIME) < 0)
    return errno_error("create pid and time namespaces");
  const ClockOffsets offsets{own.monotonic_ns + clocks.monotonic_ns - now_ns(CLOCK_MONOTONIC),
                             own.boottime_ns + clocks.boottime_ns - now_ns(CLOCK_BOOTTIME)};
  return write_kernel_file("/proc/self/timens_offsets", offsets.lines());
}

// What is mounted outside from now on still appears inside.
Status furnish_namespaces(pid_t next_pid) {
  if (::unshare(CLONE_NEWNS) < 0 || ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) < 0)
    return errno_error("create a mount namespace");
  if (::mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) < 0)
    return errno_error("mount /proc for the job");
  // Otherwise CRIU gets the lowest pids, and says so if the job needs one of those.
  static_cast<void>(
      write_kernel_file("/proc/sys/kernel/ns_last_pid", std::to_string(next_pid - 1)));
  return {};
}

Result<int> other_namespaces(pid_t pid) {
  int others = 0;
  for (const auto& [name, flag] : {std::pair("user", CLONE_NEWUSER), std::pair("pid", CLONE_NEWPID),
                                   std::pair("mnt", CLONE_NEWNS), std::pair("time", CLONE_NEWTIME),
                                   std::pair("net", CLONE_NEWNET), std::pair("ipc", CLONE_NEWIPC),
                                   std::pair("uts", CLONE_NEWUTS)}) {
    struct stat ours {};
    struct stat its {};
    if (::stat(fmt::format("/proc/self/ns/{}", name).c_str(), &ours) < 0) continue;
    if (::stat(fmt::format("/proc/{}/ns/{}", pid, name).c_str(), &its) < 0)
      return errno_error(fmt::format("process {}", pid));
    if (its.st_ino != ours.st_ino) others |= flag;
  }
  const bool may_join = (others & CLONE_NEWUSER) != 0 || ::geteuid() == 0;
  if ((others & (CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS)) != 0 || (others != 0 && !may_join))
    return in_other_namespaces();
  return others;
}

Status join_namespaces(pid_t pid, int which) {
  DROVER_TRY(const Pidfd process, Pidfd::open(pid));
  if (::setns(process.get(), which) < 0) return errno_error("enter the job's namespaces");
  return (which & CLONE_NEWUSER) != 0 ? make_ambient(kCriuInside) : Status{};
}

}  // namespace drover::checkpoint
