#include "migrate/guest/code/random_sites.h"

#include <gmock/gmock.h>
#include <sys/mman.h>
#include <unistd.h>

namespace drover::random_sites_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr std::uint64_t kStart = 0x400000, kSize = 1 << 17;

std::vector<RandomSite> sites_of(std::string_view code, off_t offset = 100) {
  const OwnedFd file(memfd_create("code", 0));
  EXPECT_EQ(pwrite(file.get(), code.data(), code.size(), offset), std::ssize(code));
  return find_random_sites(file, 0, {ForeignAddress(kStart), ForeignAddress(kStart + kSize)});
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

}  // namespace
}  // namespace drover::random_sites_test
