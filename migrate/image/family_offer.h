// Asks a node which pages it has from a sibling of the process that is coming
// (docs/internals/protocol.md, "What home sends only once").
#pragma once

#include "migrate/image/pre_copy.h"

namespace drover {

inline constexpr std::uint32_t kFirstWithFamilies = 7;

/// kOfferPages, since version 7.
struct FamilyOffer {
  /// Each page of the first round is hashed, by one thread. A larger process is sent by several.
  static constexpr std::uint64_t kMostBytes = 256 << 20;

  Sha256Digest family{};    ///< stands for its parent
  std::uint64_t bytes = 0;  ///< that will be pre-copied
};

/// Nothing unless the process has a sibling, and shares most of that with relatives. `areas`: from
/// smaps.
std::optional<FamilyOffer> family_offer_of(pid_t pid, const std::vector<MemoryArea>& areas);

/// Gives what the node has. It may first wait for a sibling that is arriving.
Result<PageDigests> offer_family(SecureChannel& node, const FamilyOffer& offer,
                                 const SignOfLife& meanwhile);

}  // namespace drover
