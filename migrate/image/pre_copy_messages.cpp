#include "migrate/image/pre_copy_messages.h"

#include <algorithm>

#include "common/sha256.h"
#include "migrate/image/page_stream.h"
#include "migrate/image/stage.h"

namespace drover {

Bytes PrepareOrder::encode() const {
  WireWriter w;
  w.number(pre_copy_from);
  if (hop) w.raw(hop->encode());
  return w.take();
}

Result<PrepareOrder> PrepareOrder::decode(ByteView data) {
  WireReader r(data);
  PrepareOrder order{r.number<std::uint64_t>()};
  if (!r.failed() && r.remaining() > 0) {
    DROVER_TRY(order.hop, HopOrder::decode(r.raw(r.remaining())));
  }
  DROVER_CHECK(r.finish("request to prepare a move"));
  return order;
}

Bytes Round::encode() const {
  WireWriter w;
  w.number(static_cast<std::uint32_t>(areas.size()));
  for (const Area& area : areas) {
    w.record(area.range);
    w.number(area.flags);
  }
  w.number(static_cast<std::uint32_t>(stale.size()));
  for (const ForeignRange& range : stale) w.record(range);
  return w.take();
}

Result<Round> Round::decode(ByteView data) {
  WireReader r(data);
  Round round;
  round.areas.resize(r.count(sizeof(ForeignRange) + sizeof(Area::flags)));
  ForeignAddress previous_end;
  for (Area& area : round.areas) {
    area.range = r.record<ForeignRange>();
    area.flags = r.number<std::uint32_t>();
    if (!Stage::has_place_for(area.range) || area.range.start < previous_end ||
        (area.flags & ~Stage::kFlags) != 0)
      return malformed("round: invalid area");
    previous_end = area.range.end;
  }
  round.stale.resize(r.count(sizeof(ForeignRange)));
  for (ForeignRange& range : round.stale) {
    range = r.record<ForeignRange>();
    if (!is_page_range(range)) return malformed("round: invalid pages");
  }
  DROVER_CHECK(r.finish("round"));
  return round;
}

PageDigest digest_of_page(ByteView page) {
  PageDigest digest{};
  std::copy_n(sha256(page).begin(), digest.size(), digest.begin());
  return digest;
}

Bytes HeldPages::encode() const {
  WireWriter w;
  w.number(start.value());
  w.number(static_cast<std::uint32_t>(digests.size()));
  for (const PageDigest& digest : digests) w.record(digest);
  return w.take();
}

Result<HeldPages> HeldPages::decode(ByteView data) {
  WireReader r(data);
  HeldPages held{ForeignAddress(r.number<std::uint64_t>()), {}};
  held.digests.resize(r.count(sizeof(PageDigest)));
  for (PageDigest& digest : held.digests) digest = r.record<PageDigest>();
  DROVER_CHECK(r.finish("held pages"));
  if (!is_page_range({held.start, held.start + held.digests.size() * kPageSize}))
    return malformed("held pages: invalid address");
  return held;
}

Bytes encode_same_pages(ForeignRange pages) { return encode_record(pages); }

Result<ForeignRange> decode_same_pages(ByteView data) {
  DROVER_TRY(const auto pages, decode_record<ForeignRange>(data, "unchanged pages"));
  if (!is_page_range(pages) || pages.size() > kPagesAtOnce)
    return malformed("unchanged pages: invalid range");
  return pages;
}

}  // namespace drover
