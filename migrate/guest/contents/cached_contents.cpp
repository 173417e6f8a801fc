#include "migrate/guest/contents/cached_contents.h"

#include <utility>

namespace drover {

OwnedFd CachedContents::find(const Sha256Digest& digest) {
  auto found = store_.find(Sharing::kPrivate, digest);
  return found && *found ? **std::move(found) : OwnedFd();
}

// What is not stored is sent again the next time.
void CachedContents::store(const Sha256Digest& digest, ByteView content) {
  constexpr std::size_t kMostInMemory = 64;
  if (in_memory_ == kMostInMemory || find(digest)) return;
  auto filling = store_.fill(Sharing::kPrivate, digest, content.size());
  if (!filling || !(*filling)->write(0, content)) return;
  const auto file = (*filling)->finish();
  if (file && is_memory_file(*file)) ++in_memory_;
}

}  // namespace drover
