// The user namespace of another process (user_namespaces(7), ioctl_ns(2)).
#pragma once

#include <sys/stat.h>
#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace drover {

/// Who has made the outermost user namespace around the process that is within ours. That user has
/// every capability over it. Nothing if the process is in ours, or if that cannot be told.
std::optional<uid_t> user_namespace_owner(pid_t pid, const std::string& root = "/proc");

/// Translates our user and group IDs to those that a process is shown.
class InnerOwners {
 public:
  /// Nothing if its maps have yet to be written, which can be done once.
  static std::optional<InnerOwners> of(pid_t pid);

  uid_t uid(uid_t outer) const { return users_.inner(outer); }
  void translate(struct stat& file) const;

 private:
  struct Map {
    struct Range {
      std::uint32_t inner = 0, outer = 0, count = 0;
    };
    std::vector<Range> ranges;  // none: the namespace is ours
    std::uint32_t overflow = 0;

    /// `kind` is "uid" or "gid".
    static Map read(pid_t pid, const std::string& kind);
    std::uint32_t inner(std::uint32_t outer) const;
  };

  Map users_, groups_;
};

}  // namespace drover
