#include "migrate/deputy/protection/spool.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <sstream>

#include "migrate/deputy/protection/pinned_contents.h"
#include "tests/unit/kernel_tree.h"

namespace drover::spool_test {

namespace fs = std::filesystem;

constexpr std::size_t kMib = 1 << 20;

std::string text_of_file(const fs::path& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

class Spooling : public testing::Test {
 protected:
  KernelTree folder_;
  SpoolDirectory directory_{folder_.root(), 10 * kMib};  // 8 MiB of it for spools
};

TEST_F(Spooling, ReadsAsAPlainStringOfBytesDoes) {
  constexpr std::uint64_t kBegin = 12345;
  std::mt19937_64 chance(1);
  std::vector<std::uint64_t> words(4 * kMib / sizeof(std::uint64_t));
  std::ranges::generate(words, std::ref(chance));
  const ByteView plain = std::as_bytes(std::span(words));
  const auto some_size = [&](std::size_t most) {
    const std::size_t scale = std::size_t{1} << chance() % 22;
    return std::min(most, chance() % scale);
  };
  Spool spool(directory_, kBegin);
  for (std::size_t added = 0; added < plain.size();) {
    const ByteView more = plain.subspan(added, some_size(plain.size() - added));
    ASSERT_TRUE(spool.add(more));
    added += more.size();
    ASSERT_EQ(spool.end(), kBegin + added);
    const std::size_t offset = chance() % (added + 1);
    for (const std::size_t size : {some_size(added - offset), added - offset}) {
      const auto read = spool.read(kBegin + offset, size);
      ASSERT_TRUE(read && read->size() == size);
      ASSERT_TRUE(size == 0 || std::memcmp(read->data(), &plain[offset], size) == 0) << offset;
    }
    EXPECT_FALSE(spool.read(kBegin + offset, added - offset + 1));
  }
  EXPECT_FALSE(spool.read(kBegin - 1, 1));
  EXPECT_FALSE(spool.read(kBegin + 1, SIZE_MAX));
}

TEST_F(Spooling, LeavesNothingReadableOnTheDisk) {
  const std::string secret(2 * kMib, 's');
  Spool one(directory_), other(directory_);
  ASSERT_TRUE(one.add(as_bytes(secret)) && other.add(as_bytes(secret)));
  std::string on_disk;
  for (const auto& file : fs::directory_iterator(folder_.root() + "/images"))
    on_disk += text_of_file(file).substr(0, secret.size());
  ASSERT_EQ(on_disk.size(), 2 * secret.size());
  EXPECT_EQ(on_disk.find(secret.substr(0, 16)), std::string::npos);
  EXPECT_EQ(on_disk.rfind(on_disk.substr(0, 16)), 0U) << "a key stream is used twice";
  one = Spool(directory_);
  other = Spool(directory_);
  EXPECT_TRUE(fs::is_empty(folder_.root() + "/images"));
}

TEST_F(Spooling, SharesItsBoundWithOthersUntilTheyEnd) {
  const std::string half(4 * kMib, 'h');
  std::optional<Spool> first(directory_);
  Spool second(directory_), third(directory_);
  ASSERT_TRUE(first->add(as_bytes(half)) && second.add(as_bytes(half)));
  EXPECT_FALSE(second.add(as_bytes(half)));
  const auto kept = second.read(half.size() - 1, 1);
  EXPECT_TRUE(kept && *kept == Bytes{std::byte{'h'}});

  first.reset();
  EXPECT_FALSE(second.add(as_bytes("after a gap")));
  EXPECT_TRUE(third.add(as_bytes(half)));
}

class TwoUsers : public Spooling {
 protected:
  void SetUp() override { ASSERT_TRUE(all_.add(as_bytes(half_)) && all_.add(as_bytes(half_))); }

  std::string half_ = std::string(4 * kMib, 'h');
  Spool all_{directory_};
  SpoolDirectory second_{folder_.root(), 10 * kMib, 1001, 2};
};

TEST_F(TwoUsers, TheOneWithLessTakesRoomAndKeepsIt) {
  Spool small(second_), again(directory_);
  ASSERT_TRUE(small.add(as_bytes(half_)));
  EXPECT_FALSE(all_.check_intact());
  EXPECT_FALSE(all_.read(0, 1));
  EXPECT_TRUE(again.add(as_bytes(half_)));
  EXPECT_FALSE(again.add(as_bytes(half_)));
  EXPECT_TRUE(small.check_intact());
}

TEST_F(TwoUsers, NothingIsEvictedForAnImageAboveItsShare) {
  second_.expect_image_of(8 * kMib);
  EXPECT_FALSE(Spool(second_).add(as_bytes(half_)));
  EXPECT_TRUE(all_.check_intact());
}

TEST_F(TwoUsers, NothingIsEvictedFromARecovery) {
  const OwnedFd held = directory_.hold();
  EXPECT_FALSE(Spool(second_).add(as_bytes(half_)));
  EXPECT_TRUE(all_.check_intact());
}

class Pinning : public Spooling {
 protected:
  static Status pin(PinnedContents& pins, const Sha256Digest& digest, const std::string& text) {
    return pins.pin(digest, text.size(), [&](std::span<std::byte> into) {
      std::memcpy(into.data(), text.data(), text.size());
      return Status{};
    });
  }
  bool is_read_by(PinnedContents& pins) const {
    const auto read = pins.read(digest_);
    return read && std::ranges::equal(*read, as_bytes(text_));
  }
  fs::directory_iterator copies() const {
    return fs::directory_iterator(folder_.root() + "/contents");
  }

  std::string text_ = "the header as it was", edited_ = "the header, modified";
  Sha256Digest digest_ = sha256(as_bytes(text_));
  PinnedContents pins_{directory_}, others_{directory_};
};

TEST_F(Pinning, SharesACopyOnlyWithThoseWhoPinIt) {
  EXPECT_FALSE(pin(pins_, digest_, edited_));
  ASSERT_TRUE(pin(pins_, digest_, text_));
  EXPECT_NE(text_of_file(*copies()), text_);
  EXPECT_EQ(copies()->path().string().find(hexadecimal(digest_)), std::string::npos);
  EXPECT_FALSE(others_.read(digest_));
  ASSERT_TRUE(pin(others_, digest_, edited_));
  EXPECT_TRUE(is_read_by(others_));
}

TEST_F(Pinning, RefusesADamagedCopyAndMakesItAgain) {
  ASSERT_TRUE(pin(pins_, digest_, text_));
  std::ofstream(copies()->path()) << edited_;
  EXPECT_FALSE(pins_.read(digest_));
  ASSERT_TRUE(pin(others_, digest_, text_));
  EXPECT_TRUE(is_read_by(pins_));
}

TEST_F(Pinning, OutlastsOneSnapshotButNotTwo) {
  ASSERT_TRUE(pin(pins_, digest_, text_));
  pins_.forget_older();
  EXPECT_TRUE(is_read_by(pins_));
  pins_.forget_older();
  EXPECT_FALSE(pins_.read(digest_));
}

TEST_F(Pinning, SweepsTheOldestAwayToStayWithinItsRoom) {
  ASSERT_TRUE(pin(pins_, digest_, text_));
  const fs::path oldest = *copies();
  fs::last_write_time(oldest, fs::last_write_time(oldest) - std::chrono::hours(1));
  for (char letter = 'a'; letter <= 'z'; ++letter) {
    const std::string text(directory_.bytes_for_contents() / 9, letter);
    ASSERT_TRUE(pin(others_, sha256(as_bytes(text)), text));
    std::uint64_t used = 0;
    for (const auto& copy : copies()) used += copy.file_size();
    EXPECT_LE(used, directory_.bytes_for_contents());
  }
  EXPECT_FALSE(fs::exists(oldest));
  EXPECT_FALSE(pins_.read(digest_));
}

TEST_F(Pinning, SweepsThoseOfTheUserWhoHasMost) {
  ASSERT_TRUE(pin(pins_, digest_, text_));
  fs::last_write_time(*copies(), fs::last_write_time(*copies()) - std::chrono::hours(1));
  const std::uint64_t mark = directory_.sweep_mark();
  const SpoolDirectory second(folder_.root(), 10 * kMib, 1001, 2);
  PinnedContents many(second);
  for (char letter = 'a'; letter <= 'z'; ++letter) {
    const std::string text(directory_.bytes_for_contents() / 9, letter);
    ASSERT_TRUE(pin(many, sha256(as_bytes(text)), text));
  }
  EXPECT_NE(directory_.sweep_mark(), mark);
  EXPECT_FALSE(many.renew());
  EXPECT_TRUE(is_read_by(pins_));
}

}  // namespace drover::spool_test
