// The status of a file that may be on any file system, for a deputy whose process is away.
//
// With AT_STATX_DONT_SYNC no file server is asked. But OCFS2 and GFS2 ignore that flag and take a
// cluster lock (ocfs2_getattr() and gfs2_getattr() in the kernel). If a failed machine holds it,
// they wait until that is fenced, which can take longer than a deputy may be silent. Only the
// answer tells where a file is, so on a kernel with one of these drivers the user thread asks.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>

#include <string>

namespace drover {

/// As statx(2) with AT_STATX_DONT_SYNC and AT_EMPTY_PATH. False, with errno, if it fails.
bool read_cached_status(int directory, const std::string& path, unsigned mask, struct statx& status,
                        int more_flags = 0);

}  // namespace drover
