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

/// Enforcing or not. It can be neither turned on nor off without a reboot.
inline bool is_enabled() {
  static const bool is_mounted = ::access(path_of("enforce").c_str(), F_OK) == 0;
  return is_mounted;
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
