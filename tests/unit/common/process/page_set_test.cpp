#include "common/process/memory/page_set.h"

#include <gtest/gtest.h>

#include <array>
#include <bitset>
#include <random>

namespace drover::page_set_test {
namespace {

constexpr std::uint64_t kPages = 48;
using Model = std::bitset<kPages>;

Model model_of(const std::vector<ForeignRange>& ranges) {
  Model model;
  for (const ForeignRange& range : ranges)
    for (auto at = range.start; at < range.end; at = at + kPageSize)
      model.set(at.value() / kPageSize);
  return model;
}

void expect_same(const PageSet& set, const Model& model) {
  EXPECT_EQ(model_of(set.ranges()), model);
  EXPECT_EQ(set.bytes(), model.count() * kPageSize);
  EXPECT_EQ(set.ranges().size(), (model & ~(model << 1)).count());
}

TEST(PageSetTest, BehavesAsASetOfSinglePages) {
  std::seed_seq seed{1};
  std::mt19937 random(seed);
  std::array<PageSet, 2> sets;
  std::array<Model, 2> models;
  for (int step = 0; step < 20'000 && !HasFailure(); ++step) {
    const std::uint64_t first = random() % kPages;
    const std::uint64_t end = std::min(kPages, first + 1 + random() % 9);
    const ForeignRange range{ForeignAddress(first * kPageSize), ForeignAddress(end * kPageSize)};
    const Model pages = model_of({range});
    const std::size_t one = random() % 2;
    EXPECT_EQ(sets[one].contains(range), (pages & models[one]) == pages);
    EXPECT_EQ(sets[one].overlaps(range), (pages & models[one]).any());
    EXPECT_EQ(model_of(sets[one].within(range)), pages & models[one]);
    EXPECT_EQ(model_of(sets[one].gaps(range)), pages & ~models[one]);
    const bool adds = random() % 2 == 0;
    adds ? sets[one].add(range) : sets[one].remove(range);
    models[one] = adds ? models[one] | pages : models[one] & ~pages;
    expect_same(sets[one], models[one]);
    expect_same(sets[one] - sets[1 - one], models[one] & ~models[1 - one]);
  }
}

}  // namespace
}  // namespace drover::page_set_test
