// File systems that other machines change, of which inotify(7) and fanotify(7) tell nothing.
// remote-syscall/home/files/mount_table.h says what each promises.
#pragma once

#include <linux/magic.h>

namespace drover {

/// NFS, OCFS2, GFS2 or CephFS. `type`: as statfs(2) gives it.
inline bool is_shared_file_system(long type) {
  constexpr long kGfs2Magic = 0x01161970;  // linux/gfs2_ondisk.h
  return type == NFS_SUPER_MAGIC || type == OCFS2_SUPER_MAGIC || type == kGfs2Magic ||
         type == CEPH_SUPER_MAGIC;
}

}  // namespace drover
