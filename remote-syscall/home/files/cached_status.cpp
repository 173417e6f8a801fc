#include "remote-syscall/home/files/cached_status.h"

#include "common/kernel_file.h"
#include "common/process/user_thread.h"

namespace drover {
namespace {

bool has_driver_for_shared_disks() {
  const std::string types = read_kernel_text("/proc/filesystems");
  return types.find("\tocfs2\n") != types.npos || types.find("\tgfs2\n") != types.npos;
}

}  // namespace

bool read_cached_status(int directory, const std::string& path, unsigned mask, struct statx& status,
                        int more_flags) {
  static const bool may_wait = has_driver_for_shared_disks();
  const int flags = AT_STATX_DONT_SYNC | AT_EMPTY_PATH | more_flags;
  return user_thread::call(
      may_wait, [&] { return statx(directory, path.c_str(), flags, mask, &status) == 0; });
}

}  // namespace drover
