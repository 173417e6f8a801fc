// Code that a body maps from a file, and the node's memory of fruitless searches in it.
//
// A search takes up to a millisecond for each megabyte, and nearly all find nothing. So a few bytes
// that say so are put into the node's cache. A later supervisor of the same user computes their
// digest, and skips the search if the cache has them.
#pragma once

#include <functional>
#include <string_view>

#include "common/owned_fd.h"
#include "common/process/memory/foreign_memory.h"
#include "remote-syscall/guest/body/content_source.h"

namespace drover {

/// It is not read through the body, whose resident memory it would become.
struct MappedCode {
  const OwnedFd& file;
  Sha256Digest digest;  ///< of the file
  std::uint64_t offset;
  ForeignRange place;

  /// Whether the code lacks something in `part`, which is given by offsets in the mapping.
  /// `is_lacking` searches for it, unless `cache` has a note that it is. `what` names the search,
  /// and has to change whenever that learns to find more. `cache` may be null.
  bool lacks(std::string_view what, std::pair<std::uint64_t, std::uint64_t> part,
             ContentSource* cache, const std::function<bool()>& is_lacking) const;
};

}  // namespace drover
