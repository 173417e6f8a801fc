#include "migrate/image/sent_pages.h"

#include <gtest/gtest.h>

#include <random>

namespace drover::sent_pages_test {
namespace {

constexpr std::uint64_t kPages = 8192;
constexpr ForeignAddress kStart(1 << 30);
constexpr ForeignRange kAll{kStart, kStart + kPages* kPageSize};

/// Memory of which every page has been sent once.
class SentMemory : public testing::Test {
 protected:
  void SetUp() override { ASSERT_EQ(send(), kPages); }

  /// Gives the number of pages that the receiver lacked.
  std::uint64_t send() {
    const auto tags = sent_.tags_of(memory_);
    std::uint64_t lacked = 0;
    for (std::uint64_t page = 0; page < kPages; ++page)
      lacked += sent_.note(kStart + page * kPageSize, tags->at(page)) ? 0 : 1;
    return lacked;
  }

  void flip(std::uint64_t offset) { memory_[offset] ^= std::byte{1}; }

  PageSet guess(const PageSet& among) const {
    return *sent_.guess_changed(
        PageSet(kAll), among, [this](ForeignAddress at, std::span<std::byte> into) {
          std::ranges::copy(std::span(memory_).subspan(at - kStart, into.size()), into.begin());
          return Status{};
        });
  }

  Bytes memory_ = Bytes(kPages * kPageSize);
  SentPages sent_ = *SentPages::make();
};

TEST_F(SentMemory, OneBitAnywhereInAPageIsAChange) {
  for (std::uint64_t byte = 0; byte < kPageSize; ++byte) flip(byte * kPageSize + byte);
  EXPECT_EQ(send(), kPageSize);
  EXPECT_EQ(send(), 0U);
}

TEST_F(SentMemory, APageThatChangesBackIsSentAgain) {
  for (int time = 0; time < 2; ++time) {
    flip(0);
    EXPECT_EQ(send(), 1U);
  }
}

TEST_F(SentMemory, WhatTheReceiverHasDroppedIsSentAgain) {
  sent_.forget({kStart + kPageSize, kStart + 4 * kPageSize});
  EXPECT_EQ(send(), 3U);
}

TEST_F(SentMemory, TheGuessIsNearTheTruthForEveryOtherPage) {
  EXPECT_TRUE(guess(PageSet(kAll)).empty());
  for (std::uint64_t page = 0; page < kPages; page += 2) flip(page * kPageSize);
  EXPECT_NEAR(guess(PageSet(kAll)).bytes(), kAll.size() / 2.0, kAll.size() / 50.0);
}

TEST_F(SentMemory, TheGuessStaysWithinScatteredPages) {
  std::mt19937 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): the same in every run
  PageSet among;
  for (std::uint64_t page = 0; page < kPages; ++page) {
    flip(page * kPageSize);
    const ForeignAddress at = kStart + page * kPageSize;
    if (random() % 2 == 0) among.add({at, at + kPageSize});
  }
  const PageSet changed = guess(among);
  EXPECT_FALSE(changed.empty());
  EXPECT_TRUE((changed - among).empty());
}

TEST_F(SentMemory, ASecondGuessFindsNothingNewIfNothingElseHasChanged) {
  std::mt19937 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): the same in every run
  for (std::uint64_t page = 0; page < kPages; ++page)
    if (random() % 5 == 0) flip(page * kPageSize);
  const PageSet changed = guess(PageSet(kAll));
  EXPECT_NEAR(changed.bytes(), kAll.size() / 5.0, kAll.size() / 20.0);
  EXPECT_TRUE(guess(PageSet(kAll) - changed).empty());
}

}  // namespace
}  // namespace drover::sent_pages_test
