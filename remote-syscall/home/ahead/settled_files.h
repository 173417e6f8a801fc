// Files whose every change will show in their ctime, and that have not changed for long: what is
// read of one tells of nothing that others have done lately. Of any other file that cannot be
// known, as a store through a mapping may leave no trace.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <optional>

#include "common/clock.h"
#include "common/owned_fd.h"
#include "common/sha256.h"
#include "remote-syscall/ahead/messages.h"

namespace drover {

/// Whether a file with this ctime is being written. Nothing is answered ahead of such a one: a
/// program that waits by any means until it stays the same would be told so too soon.
inline bool is_changing(std::int64_t seconds, std::int64_t nanoseconds) {
  const std::chrono::nanoseconds age =
      std::chrono::nanoseconds(now_ns(CLOCK_REALTIME) - nanoseconds) -
      std::chrono::seconds(seconds);
  return std::chrono::abs(age) < kAnswerLifetime;
}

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
