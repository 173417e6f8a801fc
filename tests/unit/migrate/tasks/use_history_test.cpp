#include "migrate/tasks/agent/use_history.h"

#include <gtest/gtest.h>

#include "migrate/contentd/content_store.h"

namespace drover::use_history_test {
namespace {

using namespace tasks;
using Paths = std::vector<std::string>;

/// A path that ends with a question mark was missing.
wire::Log log_of(const Paths& paths) {
  wire::Log log;
  for (const std::string& path : paths) {
    wire::Fact& fact = *log.add_facts();
    fact.set_path(path);
    fact.set_value(path.ends_with('?') ? 0 : 1);
  }
  return log;
}

Paths expected(UseHistory& history, const UseHistory::Keys& keys,
               UseHistory::Offered offered = {}) {
  Paths paths;
  const auto [of_kind, of_command] = history.expected(keys, offered);
  for (const auto& uses : {of_kind, of_command})
    for (const wire::Use& use : uses) paths.push_back(use.path() + (use.has_missed() ? "/?" : ""));
  return paths;
}

TEST(UseHistory, AKindHasTheSystemsFilesAndThoseThatRecur) {
  UseHistory history{OwnedFd()};
  history.note({1, 11}, log_of({"/usr/cc", "/p/a.c", "/p/all.h", "/tmp/a?", "/tmp/b?"}));
  history.note({1, 11}, log_of({"/usr/cc", "/p/a.c", "/p/all.h", "/tmp/c?"}));
  EXPECT_EQ(expected(history, {1, 12}), (Paths{"/usr/cc"}));
  EXPECT_EQ(expected(history, {1, 11}), (Paths{"/usr/cc", "/p/a.c", "/p/all.h", "/tmp/?"}));
  history.note({1, 12}, log_of({"/usr/cc", "/p/b.c", "/p/all.h"}));
  EXPECT_EQ(expected(history, {1, 13}), (Paths{"/usr/cc", "/p/all.h"}));
  EXPECT_EQ(expected(history, {1, 12}, {{1, 2}}), (Paths{"/p/b.c"}));
  EXPECT_EQ(expected(history, {2, 21}), Paths{});
}

TEST(UseHistory, JobsThatMayUseOtherNodesShareNothing) {
  wire::AgentOrder order;
  const auto any = UseHistory::Keys::of(order);
  order.set_job_nodes("n2");
  EXPECT_NE(UseHistory::Keys::of(order).kind, any.kind);
  EXPECT_NE(UseHistory::Keys::of(order).command, any.command);
}

TEST(UseHistory, OutlastsItsAgentUnlessTheFileIsTorn) {
  const OwnedFd file = *make_memory_file(0);
  const auto again = [&] { return OwnedFd(::dup(file.get())); };
  UseHistory first(again());
  first.note({1, 11}, log_of({"/usr/old"}));
  for (std::uint64_t i = 0; i < UseHistory::kMostTasksWithoutUse; ++i)
    first.note({1, 12}, log_of({"/usr/cc", "/p/a.c"}));
  first.save();
  UseHistory second(again());
  EXPECT_EQ(expected(second, {1, 12}), (Paths{"/usr/cc", "/p/a.c"}));
  ASSERT_EQ(::pwrite(file.get(), "x", 1, 30), 1);
  UseHistory third(again());
  EXPECT_EQ(expected(third, {1, 12}), Paths{});
}

TEST(UseHistory, ForgetsTheCommandsThatRanLongestAgo) {
  UseHistory history{OwnedFd()};
  const std::uint64_t commands = UseHistory::kMostBytes / 2000;
  const auto input = [](std::uint64_t n) { return std::string(2000, '/') + std::to_string(n); };
  history.note({1, 2}, log_of({"/usr/cc", input(2)}));
  for (std::uint64_t n = 3; n <= commands; ++n) history.note({1, n}, log_of({input(n)}));
  EXPECT_EQ(expected(history, {1, 2}), (Paths{"/usr/cc"}));
  EXPECT_EQ(expected(history, {1, commands}), (Paths{"/usr/cc", input(commands)}));
}

}  // namespace
}  // namespace drover::use_history_test
