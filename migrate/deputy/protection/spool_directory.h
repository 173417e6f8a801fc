// The directory in which all deputies of a node keep what they need to recover their processes, and
// how they share it, and its disk, without a daemon (docs/internals/protection.md, "The spool").
//
// A file reserves room by its size, which runs ahead of what is written. Turns and holds are locks
// on single bytes of one file (fcntl(2), F_OFD_SETLK), so they end with their holder.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <string>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

class SpoolEviction;

class SpoolDirectory {
 public:
  struct File {
    OwnedFd fd;  ///< has a flock(2), without which the file is a dead deputy's
    std::string path;
    std::uint64_t reserved = 0;
  };

  /// For the process `pid` of `user`. Of `most_bytes`, PinnedContents have an eighth, and files the
  /// rest.
  SpoolDirectory(std::string path, std::uint64_t most_bytes, uid_t user = 0, pid_t pid = 0)
      : path_(std::move(path)), most_bytes_(most_bytes), user_(user), pid_(pid) {}

  /// The same for another process of the user.
  SpoolDirectory for_process(pid_t pid) const { return {path_, most_bytes_, user_, pid}; }

  const std::string& path() const { return path_; }
  uid_t user() const { return user_; }
  std::string contents_folder() const { return path_ + "/contents"; }
  std::uint64_t bytes_for_contents() const { return most_bytes_ / 8; }

  Result<File> make_file() const;
  /// Before a file grows to `bytes`, by a few megabytes at most. Where room is short, it is taken
  /// from users who have more than ours would.
  Status grow(File& file, std::uint64_t bytes) const;
  /// The next image will be about so large; 0: unknown. Two that do not fit beside each other would
  /// otherwise evict each other for ever, each while it is still small.
  void expect_image_of(std::uint64_t bytes) { expected_bytes_ = bytes; }
  /// Fails unless so much can be written and leaves the reserve for others who use the disk.
  Status check_free(std::uint64_t bytes) const;

  /// Frees room if others have used a quarter of the reserve, or would with `bytes` more. Not for
  /// bytes that would not fit without the spool either. Gives the time until the next call is due.
  std::chrono::milliseconds give_way(std::uint64_t bytes = 0) const;
  /// The process is about to run at home, where it may save its `bytes` of memory at once: a large
  /// write is a reason to come home. If those might not fit, its files are freed first.
  void give_way_at_home(std::uint64_t bytes) const;
  /// Nothing that the process needs is evicted for as long as this is open.
  OwnedFd hold() const;
  /// Removes the files of deputies that have died. Whether the spool has anything left.
  bool remove_orphans() const;

  /// Removes pinned contents until they take at most `bytes`: of the user who has most, those that
  /// have not been pinned for longest.
  void sweep_contents(std::uint64_t bytes) const;
  /// Changes whenever that has removed some.
  std::uint64_t sweep_mark() const;

  /// The right to a snapshot, for as long as it is open; invalid if others have it. One long
  /// snapshot and two brief ones can be taken at a time.
  OwnedFd take_turn(bool is_long) const;

 private:
  std::string files_folder() const { return path_ + "/images"; }
  SpoolEviction look_at_files() const;
  bool is_held(pid_t pid) const;
  OwnedFd open_locks() const;

  std::string path_;
  std::uint64_t most_bytes_;
  uid_t user_;
  pid_t pid_;
  std::uint64_t expected_bytes_ = 0;
};

}  // namespace drover
