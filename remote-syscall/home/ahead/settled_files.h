// Files whose every change will show in their ctime, and that have not changed for long: what is
// read of one tells of nothing that others have done lately. Of any other file that cannot be
// known, as a store through a mapping may leave no trace.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <optional>

#include "common/owned_fd.h"
#include "common/sha256.h"

namespace drover {

class SettledFiles {
 public:
  virtual ~SettledFiles() = default;

  /// Of a part of an open regular file. To be asked before that is read.
  virtual bool is_settled(const OwnedFd& file, const struct stat& status, std::uint64_t offset,
                          std::uint64_t size) const = 0;
  /// The SHA-256 of its first `size` bytes, if it is settled. Adds what it has read to
  /// `bytes_read`.
  virtual std::optional<Sha256Digest> digest(const OwnedFd& file, const struct stat& status,
                                             std::uint64_t size,
                                             std::uint64_t& bytes_read) const = 0;
};

}  // namespace drover
