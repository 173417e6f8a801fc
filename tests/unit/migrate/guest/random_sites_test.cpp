#include "migrate/guest/code/random_sites.h"

#include <gmock/gmock.h>
#include <sys/mman.h>
#include <unistd.h>

#include <set>

#include "migrate/guest/code/rseq_sections.h"

namespace drover::random_sites_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr std::uint64_t kStart = 0x400000, kSize = 1 << 17;

class FakeCache final : public ContentSource {
 public:
  OwnedFd find(const Sha256Digest& digest) override {
    return digests.contains(digest) ? OwnedFd(memfd_create("note", 0)) : OwnedFd();
  }
  void store(const Sha256Digest& digest, ByteView /*content*/) override { digests.insert(digest); }

  std::set<Sha256Digest> digests;
};

ForeignRange place_of(std::uint64_t size) {
  return {ForeignAddress(kStart), ForeignAddress(kStart + size)};
}

std::vector<RandomSite> sites_of(std::string_view code, off_t offset = 100) {
  const OwnedFd file(memfd_create("code", 0));
  EXPECT_EQ(pwrite(file.get(), code.data(), code.size(), offset), std::ssize(code));
  return find_random_sites({file, {}, 0, place_of(kSize)}, nullptr).value();
}

RandomSite at(std::uint64_t offset, bool is_fallback = false) {
  return {ForeignAddress(kStart + offset), is_fallback};
}

TEST(RandomSites, BeginWithTheirPrefixWhereverTheFileIsCutToBeRead) {
  for (off_t offset = 65530; offset < 65540; ++offset)
    EXPECT_THAT(sites_of("\x48\x0f\xc7\xf0", offset), ElementsAre(at(offset))) << offset;
}

TEST(RandomSites, AreNotTheTargetsOfCallsAndJumps) {
  EXPECT_THAT(sites_of("\xe8\x0f\xc7\xfc\xff\x0f\x85\x0f\xc7\xff\xff"), IsEmpty());
}

TEST(RandomSites, MayFollowThePauseOfTheirOwnLoop) {
  EXPECT_THAT(sites_of("\xeb\x02\xf3\x90\x48\x0f\xc7\xf8\x73\xf8"), ElementsAre(at(104)));
}

TEST(RandomSites, LeaveOutSecondTriesAndNameFallbacks) {
  EXPECT_THAT(sites_of("\x0f\xc7\xf0\x0f\xc7\xfa\xf3\x90\x0f\xc7\xfa"),
              ElementsAre(at(100, true), at(103)));
}

TEST(RandomSites, AreNotSoughtAgainInAPieceThatHadNone) {
  constexpr off_t kPiece = 4 << 20;
  const OwnedFd file(memfd_create("code", 0));
  ASSERT_EQ(ftruncate(file.get(), 3 * kPiece), 0);
  const auto put_site = [&](off_t offset) {
    return pwrite(file.get(), "\x48\x0f\xc7\xf0", 4, offset);
  };
  FakeCache cache;
  const auto sites_under = [&](const Sha256Digest& digest) {
    return find_random_sites({file, digest, 0, place_of(3 * kPiece)}, &cache).value();
  };
  ASSERT_EQ(put_site(kPiece - 1), 4);
  EXPECT_THAT(sites_under({}), ElementsAre(at(kPiece - 1)));
  EXPECT_EQ(cache.digests.size(), 2U);
  ASSERT_EQ(put_site(100), 4);
  EXPECT_THAT(sites_under({}), ElementsAre(at(kPiece - 1)));
  EXPECT_THAT(sites_under({std::byte{1}}), ElementsAre(at(100), at(kPiece - 1)));
}

TEST(RseqSections, AreSearchedOnceInCodeThatHasNoneAndApartFromRandomSites) {
  constexpr off_t kBytes = 1 << 20;
  const OwnedFd file(memfd_create("code", 0));
  ASSERT_EQ(ftruncate(file.get(), kBytes), 0);
  const MappedCode code{file, {}, 0, place_of(kBytes)};
  const MappedCode other{file, {std::byte{1}}, 0, place_of(kBytes)};
  FakeCache cache;
  EXPECT_FALSE(may_have_rseq_sections(code, &cache));
  ASSERT_EQ(pwrite(file.get(), "\x53\x30\x05\x53", 4, 100), 4);
  EXPECT_FALSE(may_have_rseq_sections(code, &cache)) << "the note stands for the file";
  EXPECT_THAT(find_random_sites(other, &cache).value(), IsEmpty());
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(may_have_rseq_sections(other, &cache));
}

TEST(RandomSites, AreUnknownInCodeThatIsUnreadableOrTooLarge) {
  FakeCache cache;
  EXPECT_FALSE(find_random_sites({OwnedFd(), {}, 0, place_of(1 << 20)}, &cache));
  EXPECT_FALSE(
      find_random_sites({OwnedFd(memfd_create("code", 0)), {}, 0, place_of(2ULL << 30)}, &cache));
  EXPECT_THAT(cache.digests, IsEmpty());
}

}  // namespace
}  // namespace drover::random_sites_test
