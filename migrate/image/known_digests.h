// The digests of mapped files that this node's deputies have computed, so that a program that
// moves again and again is read once.
//
// A digest is found by device, inode, size and ctime. It is remembered only for a file whose next
// change is sure to change ctime:
//   - A store through a shared mapping does so only if it faults, and only on file systems that
//     write pages back (page_mkwrite in the kernel's filesystems/locking.rst): never on tmpfs. The
//     writeback of a page makes the next store fault (folio_clear_dirty_for_io() in
//     mm/page-writeback.c), so that is done before the file is read.
//   - A change within the clock's tick does not, and write(2) sets ctime before it copies: the file
//     has to have been left alone for a while.
//   - An overlay does not say what it is made of, and a mapping keeps showing the lower file after
//     a change (overlayfs.rst, "Non-standard behavior"). There only root's files count that nobody
//     outside root's group may write (conda installs with mode 0775), and that are older than every
//     process; and in a container's own root file system, those that are older than the container
//     and have the whole seconds of an image's archive as their mtime.
//   - The number of a loop device or an overlay is given to the next one, and a rebuilt image may
//     have the same inodes and times. So a loop device is known by its diskseq (the kernel's
//     ABI/stable/sysfs-block). A container's files count if their ctime has nanoseconds, and, as a
//     user can forge one, only for that user.
#pragma once

#include <sys/stat.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>

#include "common/owned_fd.h"
#include "common/result.h"
#include "common/sha256.h"
#include "remote-syscall/home/files/mount_table.h"

namespace drover {

/// A part of a file in one state of it.
struct FilePart {
  std::uint64_t device = 0;
  std::uint64_t inode = 0;
  std::int64_t file_size = 0;
  std::int64_t changed_ns = 0;  ///< ctime
  std::uint64_t offset = 0;
  std::uint64_t length = 0;

  static FilePart of(const struct stat& file, std::uint64_t offset, std::uint64_t length);
  bool operator==(const FilePart&) const = default;
};

/// What a mapping of a FilePart shows.
struct PartDigest {
  Sha256Digest key{};
  std::uint64_t size = 0;  ///< less than the part's length if the file ends in it

  bool operator==(const PartDigest&) const = default;
};

/// A table in a file that all deputies of a node have, and use without a lock. Its size is
/// fixed: a new entry may take the place of another one.
class KnownDigests {
 public:
  /// The descriptor as which a deputy inherits the table.
  static constexpr int kDescriptor = 4;
  /// Longer than a dirty page usually waits for its writeback (vm.dirty_expire_centisecs).
  static constexpr std::chrono::seconds kLeastAge{60};

  static Result<OwnedFd> make_table();
  /// The same in a file, with the entries that it has. It must not outlast a boot, after which
  /// devices may have other numbers.
  static Result<OwnedFd> open_table(const std::string& path);

  /// Knows nothing, and remembers nothing.
  KnownDigests() = default;
  /// Likewise if `table` is not one.
  explicit KnownDigests(OwnedFd table, std::chrono::nanoseconds least_age = kLeastAge);

  /// Its locks beyond the table's end are free for other uses.
  const OwnedFd& table() const { return table_; }

  /// The files from now on are those that this process sees.
  void use_for(pid_t pid);

  std::optional<PartDigest> find(const FilePart& part) const;
  /// The remembered one, or else what `compute` gives. Deputies that want a large part at the same
  /// time take turns, so that only the first has to read it.
  using Compute = std::function<std::optional<PartDigest>()>;
  std::optional<PartDigest> find_or(const FilePart& part, const Compute& compute) const;
  /// To be called before the part is read for `remember`, with the file open. Whether every change
  /// from now on will show in its FilePart.
  bool watch(const OwnedFd& file, const FilePart& part) const;
  void remember(const FilePart& part, const PartDigest& digest) const;
  void forget(const FilePart& part) const;

 private:
  /// The process's view of files, where it differs from ours.
  struct Sandbox {
    uid_t owner = 0;
    std::int64_t started_ns = 0;  // by the wall clock; 0 without a pid namespace
    std::uint64_t root_mount = 0;
    mutable MountTable mounts;
    mutable MountTable own_mounts;
  };

  std::uint64_t scope_of(const FilePart& part) const;
  bool is_settled_on_overlay(const OwnedFd& file, const FilePart& part) const;

  std::optional<Sandbox> sandbox_;
  OwnedFd table_;
  std::chrono::nanoseconds least_age_ = kLeastAge;
};

}  // namespace drover
