#include "migrate/tasks/agent/commit_turns.h"

#include <future>

#include "migrate/tasks/host/change_log.h"
#include "tests/unit/migrate/tasks/task_directory.h"

namespace drover::commit_turns_test {
namespace {

using namespace tasks;
using wire::Effect;

wire::Log log_of(std::initializer_list<Effect> effects) {
  wire::Log log;
  for (const Effect& effect : effects) *log.add_effects() = effect;
  return log;
}

wire::Log with_fact(wire::Log log, const std::string& path, std::uint32_t effects_before) {
  wire::Fact& fact = *log.add_facts();
  fact.set_path(path);
  fact.set_effects_before(effects_before);
  return log;
}

/// One that may run needs no time to; one that may not is given some.
bool runs_during_sync(const wire::Log& syncing, const wire::Log& other, bool is_expected) {
  CommitTurns turns;
  std::future<void> done;
  CommitTurns::Turn turn(turns, syncing);
  return turn.step_aside([&] {
    done = std::async(std::launch::async, [&] { const CommitTurns::Turn second(turns, other); });
    return done.wait_for(std::chrono::milliseconds(is_expected ? 20'000 : 20)) ==
           std::future_status::ready;
  });
}

TEST(CommitTurns, OnlyUnrelatedCommitsRunDuringASync) {
  const wire::Log syncing =
      with_fact(log_of({path_effect(Effect::CREATE, "/d/new"), path_effect(Effect::STAMP, "/d"),
                        path_effect(Effect::RENAME, "/d/a", 0, "/d/new")}),
                "/in/read", 1);
  const wire::Log beside =
      log_of({path_effect(Effect::CREATE, "/d/b"), path_effect(Effect::STAMP, "/d")});
  EXPECT_TRUE(runs_during_sync(syncing, with_fact(beside, "/in/read", 1), true));
  for (const wire::Log& other :
       {with_fact(beside, "/d/a", 0), log_of({path_effect(Effect::CREATE, "/d/a")}),
        log_of({path_effect(Effect::UNLINK, "/in/read")}),
        log_of({path_effect(Effect::RENAME, "/e", 0, "/d")}),
        log_of({path_effect(Effect::OPEN, "/perhaps-a-link")})})
    EXPECT_FALSE(runs_during_sync(syncing, other, false)) << other.effects(0).path();
}

using SyncingCommit = task_directory::TaskDirectoryTest;

TEST_F(SyncingCommit, StepsAsideUnlessItStillNeedsRoom) {
  const auto of_file = [](Effect effect) { return effect.set_file(1), effect; };
  const wire::Log log =
      log_of({of_file(path_effect(Effect::CREATE, path("new"), 0644)),
              of_file(path_effect(Effect::SYNC, "")),
              of_file(path_effect(Effect::WRITE, "", 0, std::string(99'999, 'x'))),
              of_file(path_effect(Effect::SYNC, "")),
              path_effect(Effect::RENAME, path("done"), 0, path("new")),
              path_effect(Effect::SYNC, directory_)});
  wire::Start start;
  const auto streams = InheritedStreams::describe({}, {}, start);
  const wire::Outcome outcome;
  CommitClock clock(last_ns_);
  tasks::Commit commit(log, outcome, *streams, clock);
  std::vector<std::pair<off_t, off_t>> sizes;
  commit.step_aside_by([&](const auto& wait) {
    sizes.emplace_back(status_of("new").st_size, status_of("done").st_size);
    return wait();
  });
  const auto discard = commit.run();
  ASSERT_TRUE(discard && !*discard);
  EXPECT_EQ(sizes, (std::vector<std::pair<off_t, off_t>>{{99'999, 0}, {0, 99'999}}));
}

}  // namespace
}  // namespace drover::commit_turns_test
