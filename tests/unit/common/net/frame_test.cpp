#include "common/net/frame.h"

#include <gtest/gtest.h>

namespace drover::frame_test {

void append_frame(Bytes& stream, std::uint16_t frame_type, std::size_t size, std::uint16_t flags) {
  const auto header = frame_header(frame_type, size, flags);
  stream.insert(stream.end(), header.begin(), header.end());
  stream.resize(stream.size() + size, std::byte{7});
}

std::string take_types(FrameAssembler& assembler) {
  std::string types;
  while (const auto frame = assembler.next()) types += std::to_string(frame->type);
  return types;
}

TEST(Bundle, ArrivesWholeOrNotAtAllWhereverTheStreamEnds) {
  Bytes stream;
  append_frame(stream, 1, 3, 0);
  const std::size_t begin = stream.size();
  append_frame(stream, 2, 5, kBundled);
  append_frame(stream, 3, 0, kBundled);
  append_frame(stream, 4, 2, 0);
  const std::size_t end = stream.size();
  append_frame(stream, 5, 1, kBundled);

  for (std::size_t cut = begin; cut <= stream.size(); ++cut) {
    SCOPED_TRACE(cut);
    FrameAssembler assembler;
    ASSERT_TRUE(assembler.feed(ByteView(stream).first(cut)));
    EXPECT_EQ(take_types(assembler), cut < end ? "1" : "1234");
    EXPECT_EQ(assembler.inside_frame(), cut != begin && cut != end);
    ASSERT_TRUE(assembler.feed(ByteView(stream).subspan(cut)));
    EXPECT_EQ(take_types(assembler), cut < end ? "234" : "");
  }
}

TEST(Bundle, HasALimitThatEarlierOnesDoNotCountAgainst) {
  const Bytes payload(1 << 20);
  FrameAssembler assembler;
  const auto feed = [&](std::uint16_t flags) {
    return assembler.feed(frame_header(1, payload.size(), flags)) && assembler.feed(payload);
  };
  ASSERT_TRUE(feed(kBundled) && feed(0));
  for (std::size_t i = 1; i < kMaxBundle / payload.size(); ++i) ASSERT_TRUE(feed(kBundled)) << i;
  EXPECT_FALSE(feed(kBundled));
  EXPECT_EQ(take_types(assembler), "11");
}

}  // namespace drover::frame_test
