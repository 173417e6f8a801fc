// What SELinux says of itself in its file system (security/selinux/selinuxfs.c of Linux).
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <optional>
#include <string>

#include "common/owned_fd.h"

namespace drover::selinux {

inline constexpr char kMountPoint[] = "/sys/fs/selinux";
inline constexpr char kLabelAttribute[] = "security.selinux";

inline std::string path_of(const std::string& name) { return kMountPoint + ("/" + name); }

/// Enforcing or not. As for libselinux, it is not if its file system is read-only, as in a
/// container. The classes come with a policy, which is loaded before any service starts.
inline bool is_enabled() {
  static const bool has_policy = ::access(path_of("create").c_str(), W_OK) == 0 &&
                                 ::access(path_of("class/file").c_str(), F_OK) == 0;
  return has_policy;
}

/// Nothing if the policy has no such switch.
inline std::optional<bool> is_on(const std::string& name) {
  const OwnedFd file(::open(path_of(name).c_str(), O_RDONLY | O_CLOEXEC));
  char digit = '0';
  if (!file || ::read(file.get(), &digit, 1) != 1) return std::nullopt;
  return digit == '1';
}

/// If unconfined programs may not make memory executable: the command that allows it. The first
/// boolean is the reference policy's, where it is off by default; the second is Red Hat's.
inline std::optional<std::string> command_for_executable_memory() {
  if (!is_enabled() || is_on("enforce") != true) return std::nullopt;
  if (is_on("booleans/allow_execmem") == false) return "setsebool -P allow_execmem on";
  if (is_on("booleans/deny_execmem") == true) return "setsebool -P deny_execmem off";
  return std::nullopt;
}

}  // namespace drover::selinux
