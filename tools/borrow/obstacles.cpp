#include "tools/borrow/obstacles.h"

#include <fmt/format.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/utsname.h>
#include <sys/wait.h>

#include "common/kernel_file.h"
#include "common/personal_files.h"
#include "migrate/guest/sandbox/sandbox.h"

namespace drover::borrow {
namespace {

Error needs_setting(const std::string& what, const std::string& setting) {
  return refusal(fmt::format("{}; an administrator can change that: sysctl -w {}", what, setting));
}

/// Gives an errno. AppArmor allows the namespace, and denies the capabilities in it.
int try_user_namespace() {
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_DUMPABLE, 1, 0, 0, 0);
    const Status entered = enter_own_user_namespace();
    const bool may_mount = entered && ::unshare(CLONE_NEWNS | CLONE_NEWPID) == 0 &&
                           ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0;
    ::_exit(may_mount ? 0 : entered ? errno : entered.error().code);
  }
  int status = 0;
  if (child < 0 || ::waitpid(child, &status, 0) < 0) return errno;
  return WIFEXITED(status) ? WEXITSTATUS(status) : EPERM;
}

}  // namespace

Status check_node() {
  constexpr std::pair kOldestKernel{5, 14};
  if (::geteuid() == 0)
    return refusal("root cannot have a personal cluster: use an ordinary user, or mosctl deploy");
  utsname names{};
  ::uname(&names);
  auto numbers = split_words(names.release, ".-+");
  numbers.resize(2);
  if (std::pair(parse_number<int>(numbers[0]).value_or(0),
                parse_number<int>(numbers[1]).value_or(0)) < kOldestKernel)
    return refusal(fmt::format("it runs Linux {}, and Drover needs 5.14 or later", names.release));
  if (yama_scope() > 1)
    return needs_setting(fmt::format("users may not trace their own processes{}",
                                     yama_scope() > 2 ? " until the machine is restarted" : ""),
                         "kernel.yama.ptrace_scope=1");
  return {};
}

Status check_host() {
  // Its denials would precede the supervisor's answers (seccomp(2), "Filter return values").
  if (::prctl(PR_GET_SECCOMP) != 0)
    return refusal(
        "logins there have a seccomp filter, which guests would inherit; a container needs "
        "--security-opt seccomp=unconfined");
  const int error = try_user_namespace();
  if (error == 0) return {};
  const std::string denied = "users may not create user namespaces";
  if (read_kernel_number("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") == 1U)
    return needs_setting("AppArmor denies user namespaces",
                         "kernel.apparmor_restrict_unprivileged_userns=0");
  if (read_kernel_number("/proc/sys/kernel/unprivileged_userns_clone") == 0U)
    return needs_setting(denied, "kernel.unprivileged_userns_clone=1");
  if (error == ENOSPC) return needs_setting(denied, "user.max_user_namespaces=15000");
  return Error{error, denied + ", as in many containers"};
}

std::string obstacle_to_tasks() {
  if (OwnedFd(::open("/dev/fuse", O_RDWR | O_CLOEXEC))) return "";
  return fmt::format(
      "it takes no tasks: {}; an administrator can change that: modprobe fuse && chmod 666 "
      "/dev/fuse",
      errno_error("/dev/fuse").message());
}

}  // namespace drover::borrow
