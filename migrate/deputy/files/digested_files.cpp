#include "migrate/deputy/files/digested_files.h"

#include <unistd.h>

namespace drover {

// A mapping of as many bytes shows the same, so the two may share an entry.
std::optional<Sha256Digest> DigestedFiles::digest(const OwnedFd& file, const struct stat& status,
                                                  std::uint64_t size,
                                                  std::uint64_t& bytes_read) const {
  const FilePart part = FilePart::of(status, 0, size);
  if (const auto known = known_.find(part)) {
    on_digest_(known->key, file, size);
    return known->key;
  }
  if (!known_.watch(file, part)) return std::nullopt;
  Bytes content(size);
  bytes_read += size;
  struct stat after {};
  if (pread(file.get(), content.data(), size, 0) != static_cast<ssize_t>(size) ||
      fstat(file.get(), &after) != 0 || FilePart::of(after, 0, size) != part) {
    return std::nullopt;
  }
  Sha256 sha;
  sha.update(content);
  const PartDigest made{sha.finish(), size};
  known_.remember(part, made);
  on_digest_(made.key, file, size);
  return made.key;
}

}  // namespace drover
