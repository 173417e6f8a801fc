// Who on this node can write to a file, as /proc shows it.
//
// A read lease (fcntl(2), F_SETLEASE) would tell at once, but only the file's owner or somebody
// with CAP_LEASE gets one, and while it lasts another process's open(2) waits or fails, and its
// holder gets a signal. /proc disturbs nobody. It does not show the kernel's own writers (nfsd,
// loop devices), descriptors on their way through a socket, or processes outside our PID namespace.
#pragma once

#include <sys/types.h>

#include <string>

namespace drover {

/// A file as stat(2) names it.
struct FileNumbers {
  dev_t device = 0;
  ino_t inode = 0;

  bool operator==(const FileNumbers&) const = default;
};

/// Whether a link of /proc/PID/fd leads to this file. Asks no file server, which may be the
/// program.
bool link_leads_to(const std::string& link, FileNumbers file);

/// Whether any process has the file open for writing, or has a shared mapping of it that is or can
/// be made writable; also if that cannot be told. Looks at all descriptors and mappings of all
/// processes, and calls keep_alive() meanwhile.
bool may_have_writer(FileNumbers file);

}  // namespace drover
