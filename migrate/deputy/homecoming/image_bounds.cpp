#include "migrate/deputy/homecoming/image_bounds.h"

#include <sys/sysinfo.h>

#include <algorithm>

#include "migrate/image/image_receiver.h"

namespace drover {

Status ImageBounds::take(const Frame& frame, Clock::time_point now) {
  if (frame.type == type(FrameType::kWrites) && now < began_ + kLongestBacklog) begin_anew(now);
  if (!ImageReceiver::takes(frame)) return {};
  std::uint64_t size = frame.payload.size();
  if (frame.type == type(FrameType::kPages)) size = std::max(size, size_of_pages(frame.payload));
  if (frame.type == type(FrameType::kSamePages)) {
    DROVER_TRY(const ForeignRange same, decode_same_pages(frame.payload));
    size = same.size();
  }
  taken_ += size;
  if (taken_ > most_bytes_) return refusal("the image is larger than this machine's memory");
  const auto earned = Clock::duration(kGrace) * static_cast<std::int64_t>(size) /
                      static_cast<std::int64_t>(kBytesForGrace);
  // What came while we were slow was not late.
  const auto earned_until = std::min(std::max(deadline_, now) + earned, now + kGrace);
  deadline_ = std::max(deadline_, earned_until);
  return {};
}

void ImageBounds::begin_anew(Clock::time_point now, Clock::duration grace) {
  deadline_ = std::max({deadline_, now + kGrace, now + grace});
}

std::chrono::milliseconds ImageBounds::patience(Clock::time_point now) const {
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline_ - now);
  return std::max(left, std::chrono::milliseconds(0));
}

std::uint64_t machine_memory() {
  struct sysinfo info {};
  if (sysinfo(&info) != 0) return UINT64_MAX;
  return (std::uint64_t{info.totalram} + info.totalswap) * info.mem_unit;
}

}  // namespace drover
