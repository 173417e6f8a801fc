// The checkpoints in a job's directory. Each is a directory of CRIU's images, copies of the job's
// files, and a manifest with their digests. It is written under another name and renamed when all
// of it is on disk, so one that is half-written is never found.
//
// The file "manifest" is a line that names the format, a Manifest, and the SHA-256 of both.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/owned_fd.h"
#include "common/result.h"
#include "migrate/checkpoint/manifest.pb.h"

namespace drover::checkpoint {

inline constexpr std::uint32_t kManifestVersion = 2;
inline constexpr std::uint32_t kFirstWithChangeLog = 2;

std::string encode_manifest(const Manifest& manifest);
/// kMalformed if it is damaged; kRefused if it is of a later version.
Result<Manifest> decode_manifest(std::string_view text);

struct Checkpoint {
  std::uint64_t number = 0;
  std::string path;
  Manifest manifest;
};

/// The newest whose manifest can be read, whatever has become of its parts; or one with number 0.
Checkpoint latest_checkpoint(const std::string& directory);

class Store {
 public:
  /// Waits until no other process of this machine has a Store of `directory`.
  static Result<Store> open(const std::string& directory);

  const std::string& directory() const { return directory_; }
  /// Reads all of it: an error unless it is as it was written.
  Result<Checkpoint> verify(std::uint64_t number) const;

  /// An empty directory in which to write a checkpoint, or to prepare one for a restart.
  Result<std::string> begin_draft() const;
  /// Makes it the newest checkpoint, and removes all but the one before. Gives its size in bytes.
  Result<std::uint64_t> commit_draft(Manifest manifest) const;
  /// With `keep_log`, what CRIU has logged there stays as checkpoint.log.
  void discard_draft(bool keep_log) const;
  /// After a restart from `number`: those that were passed over are of no use.
  void remove_after(std::uint64_t number) const;

  static constexpr std::size_t kKept = 2;
  static constexpr std::size_t kLargestManifest = std::size_t{64} << 20;

 private:
  Store(std::string directory, OwnedFd lock)
      : directory_(std::move(directory)), lock_(std::move(lock)) {}
  std::string draft() const { return directory_ + "/checkpoint.draft"; }

  std::string directory_;
  OwnedFd lock_;
};

}  // namespace drover::checkpoint
