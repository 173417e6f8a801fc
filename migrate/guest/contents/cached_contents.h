// The node's cache as the source of the files that a body opens on the node.
#pragma once

#include <cstddef>

#include "migrate/contentd/content_store.h"
#include "remote-syscall/guest/body/content_source.h"

namespace drover {

class CachedContents final : public ContentSource {
 public:
  /// `store` outlives this.
  explicit CachedContents(ContentStore& store) : store_(store) {}

  OwnedFd find(const Sha256Digest& digest) override;
  OwnedFd find_own(const Sha256Digest& digest, const std::string& path,
                   std::uint64_t size) override;
  void store(const Sha256Digest& digest, ByteView content) override;

 private:
  static constexpr std::size_t kMostInMemory = 64;

  ContentStore& store_;
  std::size_t in_memory_ = 0;  // of the store, which keeps for good what no cache has taken
};

}  // namespace drover
