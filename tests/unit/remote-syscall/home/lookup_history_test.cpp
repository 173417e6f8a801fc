#include "remote-syscall/home/ahead/lookup_history.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <string>
#include <vector>

namespace drover::lookup_history_test {
namespace {

using testing::ElementsAre;

Lookup named(const std::string& path) { return {.kind = Lookup::kOpen, .path = path}; }

class LookupHistories : public testing::Test {
 protected:
  OrderTable table() const { return OrderTable(OwnedFd(dup(table_.get()))); }

  void run(std::uint64_t program, const std::string& prefix) const {
    LookupHistory history(table(), program);
    look_up(history, prefix);
  }

  /// PREFIX0 to PREFIX19.
  static void look_up(LookupHistory& history, const std::string& prefix) {
    for (int i = 0; i < 20; ++i) {
      const Lookup lookup = named(prefix + std::to_string(i));
      history.predict(lookup, [](const Lookup&, auto) { return false; });
      history.note(lookup);
    }
  }

  /// The two that a new run expects after this one.
  std::vector<std::string> after(std::uint64_t program, const std::string& path) const {
    std::vector<std::string> next;
    LookupHistory(table(), program).predict(named(path), [&](const Lookup& lookup, auto) {
      next.push_back(lookup.path);
      return next.size() < 2;
    });
    return next;
  }

  OwnedFd table_ = *OrderTable::make();
};

TEST_F(LookupHistories, ARunExpectsWhatEarlierOnesOfItsProgramAsked) {
  run(1, "/a/");
  run(1, "/b/");
  EXPECT_THAT(after(1, "/a/3"), ElementsAre("/a/4", "/a/5"));
  EXPECT_THAT(after(1, "/b/18"), ElementsAre("/b/19"));
  EXPECT_THAT(after(2, "/a/3"), ElementsAre());
}

TEST_F(LookupHistories, TheyOutlastTheirTableInAFile) {
  run(1, "/a/");
  const OwnedFd file(memfd_create("empty", MFD_CLOEXEC));
  ASSERT_TRUE(OrderTable::copy(table_, file));
  table_ = *OrderTable::make();
  ASSERT_TRUE(OrderTable::copy(file, table_));
  EXPECT_THAT(after(1, "/a/18"), ElementsAre("/a/19"));
}

TEST_F(LookupHistories, RunsThatWereForeseenDisplaceNone) {
  run(1, "/rare/");
  for (int i = 0; i < 100; ++i) run(1, "/usual/");
  EXPECT_THAT(after(1, "/rare/18"), ElementsAre("/rare/19"));
}

TEST_F(LookupHistories, SimilarRunsDisplaceNeitherOthersNorEachOther) {
  run(1, "/rare/");
  for (int i = 0; i < 20; ++i) {
    LookupHistory history(table(), 1);
    look_up(history, "/usual/");
    look_up(history, "/" + std::to_string(i) + "/");
  }
  EXPECT_THAT(after(1, "/rare/18"), ElementsAre("/rare/19"));
  EXPECT_THAT(after(1, "/0/3"), ElementsAre("/0/4", "/0/5"));
  EXPECT_THAT(after(1, "/usual/19"), ElementsAre("/19/0", "/19/1"));
}

TEST_F(LookupHistories, ARunLearnsFromOneThatHasOvertakenIt) {
  LookupHistory slow(table(), 1);
  run(1, "/later/");
  look_up(slow, "/first/");
  slow.save_if_grown();
  EXPECT_TRUE(slow.predict(named("/later/0"), [](const Lookup&, auto) { return false; }));
}

TEST_F(LookupHistories, OneProgramDoesNotFillTheTable) {
  run(2, "/other/");
  for (int i = 0; i < 100; ++i) run(1, "/" + std::to_string(i) + "/");
  EXPECT_THAT(after(2, "/other/18"), ElementsAre("/other/19"));
  EXPECT_THAT(after(1, "/99/18"), ElementsAre("/99/19"));
  EXPECT_THAT(after(1, "/0/18"), ElementsAre());
}

TEST(LookupOrders, ARepeatedLookupIsFoundWhereItComesNext) {
  LookupOrder order;
  for (const char* path : {"/usr", "/usr/a", "/usr", "/usr/b"}) order.append(named(path));
  const auto saved = LookupOrder::decode(order.encode(1 << 20));
  ASSERT_TRUE(saved);
  EXPECT_EQ(saved->find(named("/usr"), 1), 2U);
  EXPECT_EQ(saved->find(named("/usr"), 3), 0U);
  EXPECT_EQ(saved->at(3), named("/usr/b"));
}

TEST(LookupOrders, NoneCanMakeTheProcessChangeAFile) {
  LookupOrder order;
  order.append({.kind = Lookup::kOpen, .flags = O_TRUNC, .path = "/thesis"});
  EXPECT_FALSE(LookupOrder::decode(order.encode(1 << 20)));
}

}  // namespace
}  // namespace drover::lookup_history_test
