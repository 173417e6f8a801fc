#include "migrate/deputy/homecoming/image_bounds.h"

#include <gtest/gtest.h>
#include <zstd.h>

#include "migrate/image/page_stream.h"

namespace drover::image_bounds_test {
namespace {

using namespace std::chrono_literals;
using Time = ImageBounds::Clock::time_point;

constexpr Time kStart{1000s};
constexpr std::uint64_t kMuch = std::uint64_t{1} << 40;

Frame frame_of(FrameType type, std::size_t size) {
  Frame frame;
  frame.type = static_cast<std::uint16_t>(type);
  frame.payload.resize(size);
  return frame;
}

/// For how long frames are taken that come one in every `pause`.
std::chrono::seconds listened(ImageBounds bounds, const Frame& frame,
                              std::chrono::milliseconds pause) {
  Time now = kStart;
  while (now - kStart < 48h && bounds.patience(now) >= pause) {
    now += pause;
    if (!bounds.take(frame, now)) break;
  }
  return std::chrono::duration_cast<std::chrono::seconds>(now - kStart);
}

TEST(ImageBounds, ASlowLinkIsFastEnough) {
  const ImageBounds bounds(kStart, kMuch);
  EXPECT_GE(listened(bounds, frame_of(FrameType::kPages, 1 << 20), 19s), 48h);
  EXPECT_GE(listened(bounds, frame_of(FrameType::kPages, 64 << 10), 1s), 48h);
}

TEST(ImageBounds, LittleAtATimeIsNotListenedToForEver) {
  const ImageBounds bounds(kStart, kMuch);
  EXPECT_LE(listened(bounds, frame_of(FrameType::kPages, 4096), 1s), 30s);
  EXPECT_LE(listened(bounds, frame_of(FrameType::kPages, 4096), 19s), 30s);
}

TEST(ImageBounds, WhatIsNotOfTheImageGainsNoTime) {
  const ImageBounds bounds(kStart, kMuch);
  EXPECT_LE(listened(bounds, frame_of(FrameType::kHeartbeat, 1 << 20), 10ms), 20s);
  EXPECT_LE(listened(bounds, frame_of(FrameType::kNeedHome, 1 << 20), 10ms), 20s);
}

TEST(ImageBounds, ABusyHomeHasMinutesForTheWritesBeforeTheImage) {
  const auto time = listened(ImageBounds(kStart, kMuch), frame_of(FrameType::kWrites, 40), 100ms);
  EXPECT_GE(time, 10min);
  EXPECT_LE(time, 11min);
}

TEST(ImageBounds, AFastStartGainsNoSilenceLater) {
  ImageBounds bounds(kStart, kMuch);
  Time now = kStart;
  for (int i = 0; i < 10'000; ++i)
    ASSERT_TRUE(bounds.take(frame_of(FrameType::kPages, 1 << 20), now += 1ms));
  EXPECT_EQ(bounds.patience(now), 20s);
  EXPECT_EQ(bounds.patience(now + 21s), 0ms);
}

TEST(ImageBounds, NoMoreIsTakenThanTheMachineCouldHold) {
  const ImageBounds bounds(kStart, 100 << 20);
  EXPECT_LE(listened(bounds, frame_of(FrameType::kPages, 1 << 20), 10ms), 2s);
  EXPECT_GT(machine_memory(), 1u << 20);
}

TEST(ImageBounds, ALongerStartIsGivenOnce) {
  ImageBounds bounds(kStart, kMuch, 60s);
  ASSERT_TRUE(bounds.take(frame_of(FrameType::kPages, 4096), kStart + 1s));
  EXPECT_EQ(bounds.patience(kStart), 60s) << "not shortened by what came";
  EXPECT_EQ(bounds.patience(kStart + 60s), 0ms);
  bounds.begin_anew(kStart + 70s);
  EXPECT_EQ(bounds.patience(kStart + 70s), 20s);
}

TEST(ImageBounds, CountsCompressedPagesAsWhatTheyBecome) {
  const Bytes pages(16 * kPageSize);
  Bytes compressed(pages.size());
  compressed.resize(
      ZSTD_compress(compressed.data(), compressed.size(), pages.data(), pages.size(), 1));
  WireWriter w;
  w.record(PagesHead{kCompressedPages});
  w.raw(compressed);
  const Frame frame{type(FrameType::kPages), w.take()};
  ImageBounds bounds(kStart, pages.size());
  EXPECT_TRUE(bounds.take(frame, kStart));
  EXPECT_FALSE(bounds.take(frame, kStart));
}

}  // namespace
}  // namespace drover::image_bounds_test
