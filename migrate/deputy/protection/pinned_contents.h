// Copies of files that protected processes have got from a node's cache, which is lost with the
// node: the file itself may have been edited by the time of a replay.
//
// All deputies of a user share them, so a header is copied once. Each is encrypted with its digest
// and named after the digest of that, so only who knows the content can find or read it. When they
// outgrow their room, some are swept away (SpoolDirectory::sweep_contents).
#pragma once

#include <chrono>
#include <functional>
#include <map>

#include "common/sha256.h"
#include "migrate/deputy/protection/spool_directory.h"

namespace drover {

class PinnedContents {
 public:
  static constexpr std::uint64_t kMostBytes = 16 << 20;
  /// Of new copies, until `allow_more_copies`: a snapshot is cheaper than more.
  static constexpr std::uint64_t kMostCopiedBytes = 128 << 20;

  static constexpr std::chrono::seconds kRenewalPeriod{60};

  /// `directory` outlives this.
  explicit PinnedContents(const SpoolDirectory& directory) : directory_(directory) {}

  /// `read` fills in the content, if there is no copy yet.
  using Read = std::function<Status(std::span<std::byte>)>;
  Status pin(const Sha256Digest& digest, std::uint64_t size, const Read& read);
  bool has(const Sha256Digest& digest) const { return pins_.contains(digest); }
  /// Only one that was pinned here: what else there is, is none of the asker's business.
  Result<ByteView> read(const Sha256Digest& digest);

  /// Forgets those that were not pinned since the last time.
  void forget_older();
  void allow_more_copies() { copied_bytes_ = 0; }
  /// Makes them the last that a sweep removes. Fails if it has removed one, which is forgotten.
  Status renew();

  /// For a new copy among them.
  static void make_room(const SpoolDirectory& directory, const Sha256Digest& digest,
                        std::uint64_t size);

 private:
  struct Pin {
    std::uint64_t size = 0;
    bool is_recent = false;
  };

  std::string folder() const { return directory_.contents_folder(); }
  std::string path_of(const Sha256Digest& digest) const {
    return folder() + "/" + std::to_string(directory_.user()) + "." + hexadecimal(sha256(digest));
  }
  Status copy(const Sha256Digest& digest, std::uint64_t size, const Read& read);

  const SpoolDirectory& directory_;
  std::map<Sha256Digest, Pin> pins_;
  std::uint64_t copied_bytes_ = 0;
  std::pair<Sha256Digest, Bytes> last_read_;
};

}  // namespace drover
