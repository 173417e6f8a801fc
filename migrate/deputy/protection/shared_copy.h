// A copy of a mapped library or installed file, which all deputies of a user share. It lies among
// the pinned contents, and is encrypted and swept like them (pinned_contents.h). But it may be
// large, so one deputy writes it piece by piece while the others wait.
#pragma once

#include "common/sha256.h"
#include "migrate/deputy/protection/spool_directory.h"

namespace drover {

class SharedCopy {
 public:
  /// `directory` outlives this.
  SharedCopy(const SpoolDirectory& directory, const Sha256Digest& digest, std::uint64_t size);
  SharedCopy(const SharedCopy&) = delete;
  SharedCopy& operator=(const SharedCopy&) = delete;
  ~SharedCopy();

  /// Makes it the last that a sweep removes. False if it does not exist.
  bool renew() const;
  Result<Bytes> read(std::uint64_t offset, std::size_t size) const;

  /// False if another deputy is writing it, or has just done so.
  Result<bool> begin();
  Status write(std::uint64_t offset, Bytes piece);
  /// The caller has checked the digest.
  Status finish();

 private:
  std::string draft_path() const { return path_ + "-new"; }
  bool is_draft(const OwnedFd& file) const;

  const SpoolDirectory& directory_;
  Sha256Digest digest_;
  std::uint64_t size_;
  std::string path_;
  OwnedFd draft_;  // has a flock(2)
};

}  // namespace drover
