#include "remote-syscall/ahead/output_notes.h"

namespace drover {

Bytes OutputNotes::encode() const {
  WireWriter w;
  w.number<std::uint8_t>(may_redirect ? 1 : 0);
  w.number(static_cast<std::uint8_t>(files.size()));
  for (const EmptyFile& file : files) w.record(file);
  return w.take();
}

Result<OutputNotes> OutputNotes::decode(ByteView data) {
  WireReader r(data);
  OutputNotes notes;
  notes.may_redirect = r.number<std::uint8_t>() != 0;
  const std::size_t count = r.number<std::uint8_t>();
  if (count > kMostFiles) return malformed("output notes: too many files");
  for (std::size_t i = 0; i < count; ++i) {
    if (notes.files.emplace_back(r.record<EmptyFile>()).fd < kStandardStreams)
      return malformed("output notes: invalid descriptor");
  }
  DROVER_CHECK(r.finish("output notes"));
  return notes;
}

}  // namespace drover
