// A folder of the spool, as those see it who do not own its files: other deputies, and migrated.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <string>
#include <vector>

#include "common/owned_fd.h"

namespace drover {

class SpoolFolder {
 public:
  struct Entry {
    std::string name;  ///< USER.REST or USER.PID.REST
    uid_t user = 0;
    pid_t pid = 0;
    struct stat status {};

    std::uint64_t size() const { return static_cast<std::uint64_t>(status.st_size); }
    std::uint64_t bytes_on_disk() const {
      return static_cast<std::uint64_t>(status.st_blocks) * S_BLKSIZE;
    }
  };

  /// One that does not exist is empty.
  explicit SpoolFolder(const std::string& path);

  /// Its regular files.
  std::vector<Entry> list() const;
  /// For writing; invalid if it is gone.
  OwnedFd open(const Entry& entry) const;
  void remove(const Entry& entry) const;

 private:
  OwnedFd folder_;
};

}  // namespace drover
