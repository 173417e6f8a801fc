// The mounts that a process sees (proc_pid_mountinfo(5)), and which of them are local file systems:
// on disks of this machine, whose files look the same to whoever has them open, and never wait for
// a server.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>

#include "common/owned_fd.h"

namespace drover {

class MountTable {
 public:
  enum class Kind : std::uint8_t {
    kUnknown,  ///< the process sees no such mount, as of a memfd
    kLocal,
    kOther,
  };

  explicit MountTable(pid_t pid) : pid_(pid) {}

  /// Reads the table if it has changed. The value changes with it.
  std::uint64_t refresh();
  /// As of the last `refresh`.
  Kind kind_of(std::uint64_t mount) const { return find(mount).kind; }
  /// Another machine, or a program, may change its files. So for any type that is not known.
  bool has_server(std::uint64_t mount) const { return find(mount).has_server; }
  /// It is local, and keeps its files on a disk of its own.
  bool writes_back(std::uint64_t mount) const { return find(mount).writes_back; }
  bool is_read_only(std::uint64_t mount) const { return find(mount).is_read_only; }

 private:
  struct Mount {
    Kind kind = Kind::kUnknown;
    bool has_server = false;
    bool writes_back = false;
    bool is_read_only = false;
  };

  Mount find(std::uint64_t mount) const;

  pid_t pid_;
  OwnedFd file_;  // tells of changes by POLLPRI (mounts_poll() in the kernel's fs/proc_namespace.c)
  std::map<std::uint64_t, Mount> mounts_;
  std::uint64_t generation_ = 0;
};

}  // namespace drover
