// What Drover relies on in each file system. One that is not listed has no ability. All is in the
// header, so that a small program links nothing for it.
#pragma once

#include <linux/magic.h>

#include <algorithm>
#include <array>
#include <string_view>

namespace drover::file_systems {

enum Ability : unsigned {
  /// Neither another machine nor a program serves its files, and so could change them unseen.
  kNoServer = 1 << 0,
  /// Its files look the same to whoever has them open, and never wait for a server.
  kLocal = 1 << 1,
  /// A file of it counts as local even on no mount that the process sees, as a memfd.
  kLocalUnmounted = 1 << 2,
  /// It keeps its files on a disk of its own. On the other local ones a store through a mapping
  /// need not show in a file's times, or they cannot be written.
  kWritesBack = 1 << 3,
  /// After a writeback any change is sure to change ctime, so a file's digest may be remembered.
  kCtimeTellsChanges = 1 << 4,
  /// read(2) is sure to give what a mapping shows, and open(2) asks no server.
  kReadsLikeMappings = 1 << 5,
  /// It changes as POSIX says and only by this machine, so a task can foresee what its calls do.
  kLocalPosix = 1 << 6,
  /// Its files take memory, and no disk.
  kInMemory = 1 << 7,
  /// Its format cannot be written, and the kernel reads it from a device.
  kImageByKernel = 1 << 8,
  /// Its format cannot be written, so its files stay the same although a program serves them.
  kImageByFuse = 1 << 9,
  /// Other machines change it, which shows late. MountTable::Kind says what it promises.
  kNfs = 1 << 10,
  /// Other machines change it, which shows at once. MountTable::Kind says what it promises.
  kCluster = 1 << 11,
};

struct Row {
  long magic;                             ///< f_type of statfs(2)
  std::array<std::string_view, 3> names;  ///< in mountinfo
  unsigned abilities;
};

/// For one that is known only by name: nobody asks for its magic, or statfs(2) gives another's.
inline constexpr long kNoMagic = 0;
inline constexpr long kZfsMagic = 0x2fc12fc1, kGfs2Magic = 0x01161970;  // not in linux/magic.h
inline constexpr unsigned kOrdinary = kNoServer | kLocal | kLocalUnmounted | kLocalPosix;
inline constexpr unsigned kOnDisk = kOrdinary | kWritesBack | kReadsLikeMappings;
inline constexpr unsigned kImage = kNoServer | kLocal | kReadsLikeMappings | kImageByKernel;

inline constexpr Row kTable[] = {
    {EXT4_SUPER_MAGIC, {"ext2", "ext3", "ext4"}, kOnDisk | kCtimeTellsChanges},
    {XFS_SUPER_MAGIC, {"xfs"}, kOnDisk | kCtimeTellsChanges},
    {BTRFS_SUPER_MAGIC, {"btrfs"}, kOnDisk | kCtimeTellsChanges},
    {F2FS_SUPER_MAGIC, {"f2fs"}, kOnDisk},
    {TMPFS_MAGIC, {"tmpfs"}, kOrdinary | kReadsLikeMappings | kInMemory},
    {RAMFS_MAGIC, {"ramfs"}, kNoServer | kLocal | kInMemory},
    {OVERLAYFS_SUPER_MAGIC, {"overlay"}, kOrdinary},
    {kZfsMagic, {"zfs"}, kNoServer | kLocal | kLocalPosix},
    {SQUASHFS_MAGIC, {"squashfs"}, kImage},
    {EROFS_SUPER_MAGIC_V1, {"erofs"}, kImage},
    {NFS_SUPER_MAGIC, {"nfs", "nfs4"}, kNfs},
    {OCFS2_SUPER_MAGIC, {"ocfs2"}, kCluster},
    {kGfs2Magic, {"gfs2"}, kCluster},
    {CEPH_SUPER_MAGIC, {"ceph"}, kCluster},
    {kNoMagic, {"fuse.squashfuse", "fuse.squashfuse_ll", "fuse.erofsfuse"}, kImageByFuse},
    {kNoMagic, {"ecryptfs", "rootfs"}, kNoServer | kLocal},
    {kNoMagic, {"bcachefs", "jfs", "reiserfs"}, kNoServer},
    {kNoMagic, {"vfat", "exfat", "ntfs3"}, kNoServer},
    {kNoMagic, {"nilfs2", "iso9660", "udf"}, kNoServer},
    {kNoMagic, {"devtmpfs", "hugetlbfs"}, kNoServer},
};

/// Whether the file system with this f_type of statfs(2) has the ability.
constexpr bool has(long magic, Ability ability) {
  const Row* const row = std::ranges::find(kTable, magic, &Row::magic);
  return magic != kNoMagic && row != std::end(kTable) && (row->abilities & ability) != 0;
}

/// Whether the file system with this type in mountinfo has the ability.
constexpr bool has(std::string_view name, Ability ability) {
  return !name.empty() && std::ranges::any_of(kTable, [&](const Row& row) {
    return (row.abilities & ability) != 0 && std::ranges::count(row.names, name) > 0;
  });
}

/// Whether other machines change it, of which inotify(7) and fanotify(7) tell nothing.
constexpr bool is_shared(long magic) { return has(magic, kNfs) || has(magic, kCluster); }

}  // namespace drover::file_systems
