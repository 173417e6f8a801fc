// The base of a family on a node. The first sibling that arrives fills a memory file with it and
// leaves that with contentd; all take their common pages from there.
#pragma once

#include "common/net/secure_channel.h"
#include "migrate/contentd/content_store.h"
#include "migrate/image/base_messages.h"
#include "migrate/image/image.h"

namespace drover {

class HostedBase {
 public:
  /// Less is copied. So a heap of small objects stays anonymous, and its allocator's madvise(2) and
  /// mremap(2) stay on the node.
  static constexpr std::uint64_t kLeastMappedBytes = 8 << 20;

  /// `store` outlives this.
  explicit HostedBase(ContentStore& store) : store_(&store) {}

  /// Answers, after any sibling that is bringing the base.
  Status on_offer(const BaseOffer& offer, SecureChannel& home);
  /// The process has these pages as the base has them. If that is wanted, they follow.
  Status on_range(ForeignRange pages);
  Status write(ForeignAddress at, ByteView pages);
  /// A round or the layout has come. Whether that ends the round which has used the base.
  Result<bool> end_round();

  Status read(ForeignAddress at, std::span<std::byte> into) const;
  /// Where a part to be mapped may lie.
  PageSet mappable() const;
  /// The parts of `areas` that are worth mapping, with their offsets in `file`; in order. Each page
  /// of them is one of `unchanged` or of `changed`, which are to be written over it.
  std::vector<Area> parts_to_map(const std::vector<Area>& areas, const PageSet& unchanged,
                                 const PageSet& changed) const;
  const OwnedFd& file() const { return file_; }

 private:
  Status take_found(OwnedFd file);
  Status keep();
  void make_pages_huge() const;

  ContentStore* store_;
  std::optional<BaseOffer> offer_;
  OwnedFd file_;  // the pages, the index, and the offset of that
  PageIndex index_;
  bool is_filling_ = false;
  int rounds_ = 0;
};

}  // namespace drover
