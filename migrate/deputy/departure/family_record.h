// What the deputies of a parent's children know of their base. It stands in a memory file that
// migrated hands to each of them, and never leaves home.
#pragma once

#include <optional>
#include <vector>

#include "common/owned_fd.h"
#include "common/sha256.h"
#include "migrate/image/page_index.h"
#include "migrate/image/page_tagger.h"

namespace drover {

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
