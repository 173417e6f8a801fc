#include "migrate/compression.h"

#include <gtest/gtest.h>

namespace drover::compression_test {
namespace {

TEST(CompressedPiece, IsRefusedIfTooLargeCutOrDoubled) {
  const Bytes plain(5000, std::byte{7}), packed = *compress_piece(plain);
  EXPECT_EQ(*decompress_piece(packed, plain.size()), plain);
  EXPECT_FALSE(decompress_piece(packed, plain.size() - 1));
  EXPECT_FALSE(decompress_piece(ByteView(packed).first(packed.size() - 1), plain.size()));
  Bytes twice = packed;
  twice.insert(twice.end(), packed.begin(), packed.end());
  EXPECT_FALSE(decompress_piece(twice, 4 * plain.size()));
}

}  // namespace
}  // namespace drover::compression_test
