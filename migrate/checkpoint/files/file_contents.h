// Digests and copies of files, or of their beginnings.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <string>

#include "common/clock.h"
#include "common/owned_fd.h"
#include "common/result.h"
#include "common/sha256.h"

namespace drover::checkpoint {

/// An open file, with its name for errors.
struct NamedFile {
  std::string path;
  OwnedFd fd;

  /// Never waits for the other end of a FIFO.
  static Result<NamedFile> open(std::string path, int flags, mode_t mode = 0600);
  Result<struct stat> status() const;
  Status sync() const;
};

/// The SHA-256 of a file's beginning, which can be taken in several goes.
class PrefixDigest {
 public:
  /// Reads on, up to `size` bytes in all. ENODATA if the file is shorter.
  Status extend(const NamedFile& file, std::uint64_t size);
  std::uint64_t size() const { return size_; }
  /// As a manifest has it.
  std::string finish();

 private:
  Sha256 hash_;
  std::uint64_t size_ = 0;
};

/// The same in one go.
Result<std::string> digest_of_prefix(const NamedFile& file, std::uint64_t size);

/// Writes what `from` has from `offset` to its end at the position of `to`.
Status copy_rest(const NamedFile& from, std::uint64_t offset, const NamedFile& to);
/// At its position.
Status write_all(const NamedFile& to, ByteView data);

/// The kernel takes the times of files from a clock that ticks every 10 ms at worst.
inline constexpr std::int64_t kFileTimeLagNs = 20'000'000;

/// The latest moment that a file's time may stand for. Some file systems keep only even seconds.
inline std::int64_t latest_ns(const timespec& time) {
  return in_ns(time) + (time.tv_nsec == 0 ? 2'000'000'000 : kFileTimeLagNs);
}

/// When the file was created; 0 if its file system does not say.
std::int64_t birth_ns(const std::string& path);

}  // namespace drover::checkpoint
