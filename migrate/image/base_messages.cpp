#include "migrate/image/base_messages.h"

#include <algorithm>

namespace drover {

std::chrono::seconds BaseOffer::patience() const {
  constexpr std::uint64_t kLeastSeconds = 15, kMostSeconds = 3600;
  constexpr std::uint64_t kSlowestBytesPerSecond = 2 << 20;
  return std::chrono::seconds(
      std::min(kLeastSeconds + bytes / kSlowestBytesPerSecond, kMostSeconds));
}

std::chrono::milliseconds pause_of_waiter(std::chrono::nanoseconds waited) {
  constexpr std::chrono::milliseconds kLeast{10}, kMost{200};
  constexpr int kLateOneIn = 8;
  return std::clamp(std::chrono::ceil<std::chrono::milliseconds>(waited / kLateOneIn), kLeast,
                    kMost);
}

Bytes BaseHeld::encode() const {
  WireWriter out;
  out.number<std::uint8_t>(is_wanted ? 1 : 0);
  pages.encode(out);
  return out.take();
}

Result<BaseHeld> BaseHeld::decode(ByteView data) {
  WireReader in(data);
  BaseHeld held;
  held.is_wanted = in.number<std::uint8_t>() != 0;
  DROVER_TRY(held.pages, PageIndex::decode(in));
  DROVER_CHECK(in.finish("reply to an offer of pages"));
  return held;
}

}  // namespace drover
