// Pages that forked processes have in common. The first to arrive leaves a copy of its first round
// with the node, and the others tell their home the digests of that (migrate/image/family_offer.h).
#pragma once

#include <map>

#include "migrate/contentd/content_store.h"
#include "migrate/image/family_offer.h"

namespace drover {

class FamilyPages {
 public:
  /// `store` outlives this.
  explicit FamilyPages(ContentStore& store) : store_(&store) {}

  /// Sends home a kHeldPages for each run of pages that a sibling has left.
  Status on_offer(const FamilyOffer& offer, SecureChannel& home);
  /// Refuses pages that were not among those.
  Status read(ForeignAddress at, std::span<std::byte> into) const;

  /// These have come from home.
  void note(ForeignAddress at, ByteView pages);
  /// A round has begun.
  void end_round();
  /// The layout has come: no more is noted or read.
  void end();

 private:
  Status tell_digests(SecureChannel& home);

  ContentStore* store_;
  FamilyOffer offer_;
  /// A ForeignRange and its pages, again and again.
  OwnedFd memory_;
  bool is_first_ = false;  // of its family: it writes that
  std::uint64_t written_ = 0;
  std::map<std::uint64_t, std::uint64_t>
      offsets_;  // in a sibling's, of the pages by their addresses
};

}  // namespace drover
