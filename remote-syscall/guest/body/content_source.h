// The node's cache, for the contents of files that a body opens on the node. What it keeps for one
// user of one home, it gives to nobody else.
#pragma once

#include <cstdint>
#include <string>

#include "common/owned_fd.h"
#include "common/sha256.h"
#include "common/wire.h"

namespace drover {

class ContentSource {
 public:
  virtual ~ContentSource() = default;

  /// A file that nobody can change, with that content; invalid if the node lacks it.
  virtual OwnedFd find(const Sha256Digest& digest) = 0;
  /// Likewise, if the node's own file of that name begins with the content, of `size` bytes.
  virtual OwnedFd find_own(const Sha256Digest& /*digest*/, const std::string& /*path*/,
                           std::uint64_t /*size*/) {
    return {};
  }
  /// Offers a content, which is kept if it has that digest and there is room.
  virtual void store(const Sha256Digest& digest, ByteView content) = 0;
};

}  // namespace drover
