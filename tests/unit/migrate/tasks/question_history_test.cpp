#include "migrate/tasks/agent/question_history.h"

#include <gtest/gtest.h>

#include "migrate/tasks/host/home_files.h"

namespace drover::question_history_test {
namespace {

using namespace tasks;
using Paths = std::vector<std::string>;

wire::Question name(const std::string& path) {
  wire::Question question;
  question.set_path(path);
  return question;
}

class QuestionHistoryTest : public testing::Test {
 protected:
  Paths ask(int node, const std::string& path) {
    Paths paths;
    for (const auto& next : history_.take(name(path), path.starts_with("/usr/"), nodes_[node]))
      paths.push_back(next.path());
    return paths;
  }

  QuestionHistory history_;
  std::map<int, QuestionHistory::Covered> nodes_;
};

TEST_F(QuestionHistoryTest, ASecondNodeIsOfferedWhatTheFirstAskedNextAndOnlyOnce) {
  for (const char* path : {"/usr/a", "/usr/b", "/usr/c"}) EXPECT_EQ(ask(1, path), Paths());
  EXPECT_EQ(ask(2, "/usr/b"), Paths{"/usr/c"});
  EXPECT_EQ(ask(2, "/usr/a"), Paths());
  EXPECT_EQ(ask(3, "/usr/a"), (Paths{"/usr/b", "/usr/c"}));
  EXPECT_EQ(ask(3, "/usr/a"), Paths());
}

TEST_F(QuestionHistoryTest, NamesOfDataAreOfferedOnlyAfterTheyHaveRecurred) {
  for (const char* path : {"/usr/a", "/src/common.h", "/tmp/once"}) ask(1, path);
  EXPECT_EQ(ask(2, "/usr/a"), Paths());
  ask(2, "/src/common.h");
  EXPECT_EQ(ask(3, "/usr/a"), Paths{"/src/common.h"});
}

TEST_F(QuestionHistoryTest, ALongSeriesTakesOneQuestionForEachWindow) {
  constexpr std::size_t kNames = 4 * (QuestionHistory::kWindow + 1);
  const auto path = [](std::size_t number) { return "/usr/" + std::to_string(number); };
  for (std::size_t at = 0; at < kNames; ++at) ask(1, path(at));
  int questions = 0;
  for (std::size_t at = 0; at < kNames; ++questions) at += 1 + ask(2, path(at)).size();
  EXPECT_EQ(questions, 4);
}

TEST(ForeseenAnswers, SpareTheQuestionUnlessHomeHasToldOfAChange) {
  Paths asked;
  wire::Foreseen missing;
  missing.mutable_answer()->set_error(ENOENT);
  tasks::HomeFiles files(
      [&](const wire::Question& question) -> Result<wire::Answer> {
        asked.push_back(question.path());
        return missing.answer();
      },
      nullptr);
  const Paths paths{"/a", "/ab", "/d/e", "/de"};
  for (const std::string& path : paths) {
    *missing.mutable_question() = name(path);
    files.learn(missing);
  }
  wire::Stale stale;
  stale.add_paths("/a");
  stale.add_paths("/d/");
  files.forget(stale);
  for (const std::string& path : paths) ASSERT_TRUE(files.find(path));
  EXPECT_EQ(asked, (Paths{"/a", "/d/e"}));
}

}  // namespace
}  // namespace drover::question_history_test
