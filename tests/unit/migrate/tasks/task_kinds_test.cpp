#include "migrate/tasks/kinds/task_kinds.h"

#include <gtest/gtest.h>

#include "migrate/tasks/task.h"

namespace drover::task_kinds_test {
namespace {

using namespace tasks;
using Seconds = TaskKinds::Seconds;

TaskKind recipe(const std::string& command) {
  return TaskKind::of(1000, "make", "sh", "sh -c " + command);
}

/// Says whether it was tried as a task.
bool run(TaskKinds& kinds, const TaskKind& kind, Seconds time, wire::Outcome outcome = {}) {
  const bool is_tried = kinds.is_worth_trying(kind);
  outcome.set_cpu_ns(time / std::chrono::nanoseconds(1));
  if (is_tried) kinds.add_task(kind, outcome, time);
  if (!is_tried || outcome.has_discard()) kinds.add_ordinary_run(kind, time);
  return is_tried;
}

TEST(TaskKinds, TinyCommandsStayWhileCompilesOfTheSameShellGo) {
  TaskKinds kinds;
  int tiny = 0;
  for (int i = 0; i < 500; ++i) {
    EXPECT_TRUE(run(kinds, recipe("gcc -c"), Seconds(0.3)));
    tiny += run(kinds, recipe("mv f" + std::to_string(i)), Seconds(0.002)) ? 1 : 0;
  }
  EXPECT_LT(tiny, 20);
}

TEST(TaskKinds, ACommandIsBriefWhileAllThatHaveEndedWere) {
  TaskKinds kinds;
  run(kinds, recipe("cc -v"), Seconds(0.01), discarded(wire::CALL, ""));
  EXPECT_FALSE(kinds.is_brief(recipe("cc -v")));
  run(kinds, recipe("cc -v"), Seconds(0.01), discarded(wire::STATUS, ""));
  EXPECT_TRUE(kinds.is_brief(recipe("cc -v")));
  EXPECT_FALSE(kinds.is_brief(recipe("cc -c")));
  for (const double seconds : {1.0, 0.01}) run(kinds, recipe("cc -v"), Seconds(seconds));
  EXPECT_FALSE(kinds.is_brief(recipe("cc -v")));
}

TEST(TaskKinds, AKindThatIsAlwaysDiscardedWastesLittleButIsTriedAgain) {
  TaskKinds kinds;
  int tried = 0;
  for (int i = 0; i < 1000; ++i)
    tried += run(kinds, recipe("curl -O"), Seconds(1), discarded(wire::CALL, "")) ? 1 : 0;
  EXPECT_GT(tried, 5);
  EXPECT_LT(tried, 30);
}

TEST(TaskKinds, OnlyTheFirstOfLongProgramsWastesItsProbation) {
  TaskKinds kinds;
  const TaskKind kind = recipe("simulate 1");
  EXPECT_EQ(kinds.cpu_limit(kind, false), TaskKinds::kProbation);
  EXPECT_TRUE(run(kinds, kind, Seconds(600), discarded(wire::TIME, "")));
  EXPECT_FALSE(run(kinds, recipe("simulate 2"), Seconds(600)));
  EXPECT_FALSE(run(kinds, kind, Seconds(10)));
  EXPECT_TRUE(kinds.is_worth_trying(kind));
  EXPECT_GT(kinds.cpu_limit(kind, false), Seconds(20));
}

TEST(TaskKinds, ALostNodeIsNotHeldAgainstAKind) {
  TaskKinds kinds;
  for (int i = 0; i < 3; ++i)
    EXPECT_TRUE(run(kinds, recipe("gcc -c"), Seconds(9), discarded(wire::NODE, "")));
}

}  // namespace
}  // namespace drover::task_kinds_test
