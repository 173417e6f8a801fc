#include "migrate/image/used_parts.h"

#include <fcntl.h>

#include <random>

#include "tests/unit/traced_child.h"

namespace drover::used_parts_test {
namespace {

TEST(UsedParts, OfTerabytesLittleIsLeftAndNoPageIsMissed) {
  if (kHasShadow) GTEST_SKIP() << "a sanitizer leaves no room for it";
  constexpr std::uint64_t kSize = (20ULL << 40) + 3 * kPageSize;
  auto* const memory = static_cast<char*>(mmap(nullptr, kSize, PROT_READ | PROT_WRITE,
                                               MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0));
  ASSERT_NE(memory, MAP_FAILED);
  std::mt19937_64 dice(4711);
  std::vector<std::uint64_t> written{0, kSize - 1};
  while (written.size() < 20) written.push_back(dice() % kSize);
  for (const std::uint64_t offset : written) memory[offset] = 1;
  TracedChild child(pause);
  munmap(memory, kSize);
  child.await_sleep();
  child.seize();
  child.interrupt();
  const std::string proc = "/proc/" + std::to_string(child.pid());
  const auto pages = PageMap::over(OwnedFd(open((proc + "/pagemap").c_str(), O_RDONLY)),
                                   PageMap::Backend::kClassic);
  const std::string maps = *read_proc_file(proc + "/maps");
  const ForeignAddress start(reinterpret_cast<std::uint64_t>(memory));

  const auto parts = used_parts(child.pid(), *pages, {Area{{start, start + kSize}}},
                                [&] { return child.returning(); });
  ASSERT_TRUE(parts) << parts.error().message();
  for (const std::uint64_t offset : written) {
    EXPECT_EQ(std::ranges::count_if(
                  *parts, [&](const Area& a) { return a.range.contains(start + offset); }),
              1);
  }
  std::uint64_t left = 0;
  for (const Area& part : *parts) left += part.range.size();
  EXPECT_LT(left, kSize / 1000);
  EXPECT_EQ(*read_proc_file(proc + "/maps"), maps) << "it is one mapping again";
}

}  // namespace
}  // namespace drover::used_parts_test
