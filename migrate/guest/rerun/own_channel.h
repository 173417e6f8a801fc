// An eventfd(2) or a pipe that only the process itself has. Runtimes wake their event loops through
// those, as often as their threads happen to need it. So a rerun does not repeat what passed there:
// it has a channel of its own, and gives P's channel that content at the end.
#pragma once

#include <optional>
#include <vector>

#include "migrate/journal/rerun_messages.h"

namespace drover {

class OwnChannel {
 public:
  /// `reader` and `writer` are P's descriptors, and outlive this. `count` is that of the eventfd
  /// at the image, and `bytes` are those that the pipe had then.
  OwnChannel(const DescriptorFacts& reader, const DescriptorFacts& writer, std::uint64_t count,
             Bytes bytes)
      : reader_(&reader), writer_(&writer), count_(count), bytes_(std::move(bytes)) {}

  bool is_readable() const { return count_ > 0 || !bytes_.empty(); }
  /// It grows with each edge, in the sense of epoll(7).
  std::uint64_t edges() const { return edges_; }

  /// Nothing if the result is not known, or the call would wait or fail.
  std::optional<Bytes> read(std::uint64_t size);
  bool write(ByteView bytes);

  void add_adjustments(std::vector<Adjustment>& adjustments) const;

 private:
  bool is_pipe() const { return reader_->kind == DescriptorFacts::kPipe; }

  const DescriptorFacts* reader_;
  const DescriptorFacts* writer_;
  std::uint64_t count_;
  Bytes bytes_;
  std::uint64_t edges_ = 1;
};

}  // namespace drover
