#include "common/process/memory/write_tracker.h"

#include <fcntl.h>

#include <random>

#include "tests/unit/traced_child.h"

namespace drover::write_tracker_test {
namespace {

constexpr std::uint64_t kParts = 4, kPartBytes = 2 * kPageSize, kBytes = kParts * kPartBytes;

/// A stopped child with one mapping. Each part of that can be moved to a second place and back,
/// where the kernel merges it with its neighbors again.
class MovedParts : public testing::Test {
 protected:
  void SetUp() override {
    child_.await_sleep();
    child_.seize();
    child_.interrupt();
    const auto map = [&](std::uint64_t at, std::uint64_t bytes, unsigned rights, unsigned flags) {
      return call(SYS_mmap, {at, bytes, rights, flags | MAP_PRIVATE | MAP_ANONYMOUS, ~0ULL, 0});
    };
    start_ = map(0, 2 * kBytes + 2 * kPageSize, PROT_NONE, 0) + kPageSize;
    map(start_, kBytes, PROT_READ | PROT_WRITE, MAP_FIXED);
    for (std::uint64_t offset = 0; offset < kBytes; offset += kPageSize) write(offset);
  }

  std::uint64_t call(long number, std::array<std::uint64_t, 6> arguments) {
    return *child_.returning()->call("call", number, arguments);
  }

  ForeignRange range_at(std::uint64_t offset, std::uint64_t bytes) const {
    const ForeignAddress at(start_ + offset + (is_moved_[offset / kPartBytes] ? kBytes : 0));
    return {at, at + bytes};
  }

  void write(std::uint64_t offset) {
    ASSERT_TRUE(child_.memory().write_record(range_at(offset, 1).start, offset));
    changed_.add(range_at(offset, kPageSize));
  }

  void move(std::uint64_t part) {
    const ForeignRange from = range_at(part * kPartBytes, kPartBytes);
    is_moved_[part] = !is_moved_[part];
    const ForeignRange to = range_at(part * kPartBytes, kPartBytes);
    call(SYS_mremap, {from.start.value(), kPartBytes, kPartBytes, MREMAP_MAYMOVE | MREMAP_FIXED,
                      to.start.value()});
    changed_.remove(from);
    changed_.add(to);
  }

  std::vector<ForeignRange> mappings() const {
    const ForeignRange all{ForeignAddress(start_), ForeignAddress(start_ + 2 * kBytes)};
    const auto areas = read_mappings(child_.pid());
    std::vector<ForeignRange> ranges;
    for (const MemoryArea& area : *areas)
      if (area.range.overlaps(all) && area.protection != PROT_NONE) ranges.push_back(area.range);
    return ranges;
  }

  TracedChild child_{::pause};
  std::uint64_t start_ = 0;
  std::array<bool, kParts> is_moved_{};
  PageSet changed_;  // since the last round
};

TEST_F(MovedParts, EachRoundFindsAllThatHasChanged) {
  auto injection = child_.returning();
  auto tracker = WriteTracker::over(*injection, child_.pid(), WriteTracker::Remaps::kEndTracking);
  ASSERT_TRUE(injection->end());
  ASSERT_TRUE(tracker) << tracker.error().message();
  const std::string path = "/proc/" + std::to_string(child_.pid()) + "/pagemap";
  const auto pages = PageMap::over(OwnedFd(::open(path.c_str(), O_RDONLY | O_CLOEXEC)));
  std::mt19937 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): the same in every run
  for (int round = 0; round < 300; ++round) {
    const auto states = tracker->restart(*pages, mappings());
    ASSERT_TRUE(states) << states.error().message();
    ASSERT_EQ((std::exchange(changed_, {}) - states->written).bytes(), 0U) << "round " << round;
    if (random() % 2 == 0) move(random() % kParts);
    for (int i = 0; i < 3; ++i) write(random() % (kBytes / kPageSize) * kPageSize);
  }
}

}  // namespace
}  // namespace drover::write_tracker_test
