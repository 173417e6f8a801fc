#include "migrate/guest/journal/image_relay.h"

namespace drover {

Status ImageRelay::begin() {
  is_wanted_ = true;
  return home_.send_soon(type(FrameType::kSnapshotBegin), encode_record(SnapshotBegin{}));
}

Status ImageRelay::pass_on(const Frame& frame) {
  if (!is_wanted_ || !ImageReceiver::takes(frame)) return {};
  return home_.send_soon(frame.type, frame.payload);
}

Status ImageRelay::end(const HostedImage& image) {
  if (!is_wanted_) return {};
  const Bytes contents = ContentOffer{0, image.contents.all}.encode();
  WireWriter entries;
  JournalEntry{JournalEntry::Kind::kDeclaredAnew}.encode(entries);
  return home_.send(type(FrameType::kSnapshotEnd),
                    SnapshotEnd{{}, 0, contents, entries.data()}.encode());
}

}  // namespace drover
