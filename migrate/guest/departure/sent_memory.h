// Frees a body's memory as it is sent to P on the same node, so that the two need room for only one
// copy (docs/internals/protection.md, "Recovery"). The body can never run again.
#pragma once

#include "migrate/image/image.h"
#include "remote-syscall/guest/body/body.h"

namespace drover {

class SentMemory {
 public:
  /// Both outlive this. The body is frozen, and its state has been captured.
  SentMemory(Body& body, const Layout& layout) : body_(body), layout_(layout) {}

  /// Before each piece is read. They have to come in the order of their addresses.
  Status free_below(ForeignAddress piece, std::size_t bytes);

 private:
  Body& body_;
  const Layout& layout_;
  ForeignAddress freed_up_to_;
  std::uint64_t unfreed_bytes_ = 0;
};

}  // namespace drover
