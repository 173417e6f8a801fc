// The directory in which all deputies of a node keep what they need to recover their processes, and
// how they share it without a daemon.
//
// Room and turns are locks on single bytes of one file (fcntl(2), F_OFD_SETLK). So they are free
// again when their holder ends, however it does.
#pragma once

#include <cstdint>
#include <string>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

class SpoolDirectory {
 public:
  /// What one holder has of the room.
  struct Share {
    OwnedFd locks;
    std::uint64_t bytes = 0;
    std::uint64_t next_unit = 0;
  };

  /// Of `most_bytes`, PinnedContents have an eighth, and shares the rest.
  SpoolDirectory(std::string path, std::uint64_t most_bytes)
      : path_(std::move(path)), most_bytes_(most_bytes) {}

  const std::string& path() const { return path_; }
  std::uint64_t bytes_for_contents() const { return most_bytes_ / 8; }

  /// Makes a share at least so large.
  Status grow(Share& share, std::uint64_t bytes) const;
  /// Fails unless so much can be written and leaves room for others who use the file system.
  Status check_free(std::uint64_t bytes) const;
  /// One without a name.
  Result<OwnedFd> make_file() const;

  /// The right to a snapshot, for as long as it is open; invalid if others have it. One long
  /// snapshot and two brief ones can be taken at a time.
  OwnedFd take_turn(bool is_long) const;

 private:
  OwnedFd open_locks() const;

  std::string path_;
  std::uint64_t most_bytes_;
};

}  // namespace drover
