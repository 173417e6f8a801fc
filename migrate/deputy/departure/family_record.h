// What the deputies of a parent's children know of their base. It stands in a memory file that
// migrated hands to each of them, and never leaves home.
#pragma once

#include <array>
#include <memory>
#include <optional>
#include <vector>

#include "common/owned_fd.h"
#include "common/sha256.h"
#include "migrate/image/page_index.h"

struct evp_cipher_ctx_st;

namespace drover {

/// Tells whether two pages are equal, several times as fast as SHA-256: by GMAC with a fixed IV.
/// That is a universal hash, so under a random key two pages collide with a probability of 2^-120,
/// whoever has chosen them (NIST SP 800-38D, 6.4; McGrew and Viega, "The Security and Performance
/// of the Galois/Counter Mode of Operation", lemma 2). So key and tags have to stay secret.
class PageTagger {
 public:
  using Key = std::array<std::byte, 16>;
  using Tag = std::array<std::byte, 16>;

  explicit PageTagger(const Key& key);
  Result<Tag> tag_of(ByteView page);

 private:
  std::unique_ptr<evp_cipher_ctx_st, void (*)(evp_cipher_ctx_st*)> cipher_;
  bool has_key_ = false;
};

struct FamilyRecord {
  Sha256Digest base{};
  PageTagger::Key key{};
  PageIndex pages;
  std::vector<PageTagger::Tag> tags;  ///< of those, in order
  Bytes copy;                         ///< how to find the one in the spool, if there is any

  /// With a random name and key, and no pages.
  static Result<FamilyRecord> make();
  /// Nothing if the file has none, or only a part of one.
  static std::optional<FamilyRecord> read(const OwnedFd& file);
  /// If that fails, the next sibling makes another.
  void write(const OwnedFd& file) const;

  /// Null if the base lacks that page.
  const PageTagger::Tag* tag_at(ForeignAddress page) const;
};

/// Takes the right to read and write the record, unless another deputy has it. It ends when the
/// file is closed. The lock is the process's, since all share one open file description (fcntl(2)).
bool try_to_lock_record(const OwnedFd& file);

}  // namespace drover
