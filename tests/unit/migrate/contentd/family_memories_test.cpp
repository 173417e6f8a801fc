#include "migrate/contentd/family_memories.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include "migrate/contentd/content_store.h"

namespace drover::family_memories_test {

constexpr std::uint64_t kBytes = 1 << 20, kAmple = 100 * kBytes;

class KeptBases : public testing::Test {
 protected:
  KeptBases() {
    for (const char* name : {"used", "unused"}) {
      OwnedFd file = *make_memory_file(0);
      const Bytes pages(kBytes, std::byte{1});
      EXPECT_EQ(write(file.get(), pages.data(), kBytes), std::ssize(pages));
      kept_.keep(name, std::move(file), now_);
    }
  }

  FamilyMemories kept_;
  FamilyMemories::Clock::time_point now_;
};

TEST_F(KeptBases, OneOutlastsItsLastGuestByItsLife) {
  kept_.expire(now_ += 2 * FamilyMemories::kLife, {"used"}, kAmple);
  EXPECT_FALSE(kept_.find("unused"));
  kept_.expire(now_ += FamilyMemories::kLife / 2, {}, kAmple);
  EXPECT_TRUE(kept_.find("used"));
  kept_.expire(now_ += FamilyMemories::kLife, {}, kAmple);
  EXPECT_TRUE(kept_.empty());
}

TEST_F(KeptBases, UnusedOnesGoAtOnceWhenMemoryIsShort) {
  kept_.expire(now_, {"used"}, kAmple);
  EXPECT_TRUE(kept_.find("unused"));
  kept_.expire(now_, {"used"}, 2 * kBytes);
  EXPECT_FALSE(kept_.find("unused"));
  EXPECT_TRUE(kept_.find("used"));
}

}  // namespace drover::family_memories_test
