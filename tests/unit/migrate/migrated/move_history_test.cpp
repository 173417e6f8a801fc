#include "migrate/migrated/history/move_history.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sqlite3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <ctime>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

namespace drover::move_history_test {
namespace {

constexpr uid_t kAnn = 1000;
constexpr uid_t kBob = 1001;

local::Move move_of(uid_t uid, const std::string& to, std::int64_t when_ms = 5000,
                    const std::string& error = "") {
  local::Move move;
  move.set_when_ms(when_ms);
  move.set_command("burn");
  move.set_pid(7);
  move.set_uid(uid);
  move.set_from("n1");
  move.set_to(to);
  move.set_reason("asked");
  move.set_bytes(error.empty() ? 4096 : 0);
  move.set_freeze_ns(error.empty() ? 2'000'000 : 0);
  move.set_duration_ns(error.empty() ? 9'000'000 : 0);
  move.set_error(error);
  return move;
}

class MoveStoreTest : public testing::Test {
 protected:
  MoveStoreTest() {
    char name[] = "/tmp/history-XXXXXX";
    directory_ = ::mkdtemp(name);
    path_ = directory_ + "/history.db";
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }

  std::vector<std::string> targets(MoveStore& store, std::optional<uid_t> owner = std::nullopt,
                                   const local::ListMoves& request = {}) {
    const auto list = store.list(owner, request);
    EXPECT_TRUE(list) << list.error().message();
    std::vector<std::string> found;
    if (list)
      for (const local::Move& move : list->moves()) found.push_back(move.to());
    return found;
  }
  void write_file(const std::string& text) { std::ofstream(path_) << text; }
  void execute(const char* sql) {
    sqlite3* database = nullptr;
    ASSERT_EQ(sqlite3_open(path_.c_str(), &database), SQLITE_OK);
    EXPECT_EQ(sqlite3_exec(database, sql, nullptr, nullptr, nullptr), SQLITE_OK);
    sqlite3_close(database);
  }

  std::string directory_;
  std::string path_;
};

using Targets = std::vector<std::string>;

TEST_F(MoveStoreTest, MovesAreFoundAgainByTheNextLifeNewestFirst) {
  ASSERT_TRUE(MoveStore(path_, 10).add(std::vector{move_of(kAnn, "n2"), move_of(kAnn, "n3")}));
  MoveStore next(path_, 10);
  const auto list = next.list(std::nullopt, {});
  ASSERT_TRUE(list) << list.error().message();
  ASSERT_EQ(list->moves_size(), 2);
  local::Move expected = move_of(kAnn, "n3");
  expected.set_id(2);
  EXPECT_EQ(list->moves(0).SerializeAsString(), expected.SerializeAsString());
}

TEST_F(MoveStoreTest, UsersSeeTheMovesOfTheirOwnJobs) {
  MoveStore store(path_, 10);
  ASSERT_TRUE(store.add(std::vector{move_of(kAnn, "n2"), move_of(kBob, "n3")}));
  EXPECT_EQ(targets(store, kAnn), Targets{"n2"});
  EXPECT_EQ(targets(store), (Targets{"n3", "n2"}));
  const auto sums = store.sum(kBob, "node", 0);
  ASSERT_TRUE(sums);
  ASSERT_EQ(sums->sums_size(), 1);
  EXPECT_EQ(sums->sums(0).key(), "n3");
}

TEST_F(MoveStoreTest, TheOldestGoWhenThereAreTooMany) {
  MoveStore store(path_, 2);
  for (const char* node : {"n2", "n3", "n4"}) ASSERT_TRUE(store.add(std::vector{move_of(1, node)}));
  EXPECT_EQ(targets(store), (Targets{"n4", "n3"}));
}

TEST_F(MoveStoreTest, AListGoesOnWhereTheLastOneEnded) {
  MoveStore store(path_, 100'000);
  std::vector<local::Move> many(2000, move_of(kAnn, "n2", 1, std::string(900, 'e')));
  ASSERT_TRUE(store.add(many));
  local::ListMoves request;
  request.set_most(5000);
  std::size_t found = 0;
  for (;;) {
    const auto page = store.list(std::nullopt, request);
    ASSERT_TRUE(page);
    if (page->moves().empty()) break;
    EXPECT_LE(page->ByteSizeLong(), kMaxPacketBytes);
    found += static_cast<std::size_t>(page->moves_size());
    request.set_before_id(page->moves(page->moves_size() - 1).id());
  }
  EXPECT_EQ(found, many.size());
  request.set_before_id(0);
  request.set_after_id(1998);
  EXPECT_EQ(targets(store, std::nullopt, request).size(), 2U);
}

TEST_F(MoveStoreTest, SumsTellMovesFromFailures) {
  MoveStore store(path_, 10);
  constexpr std::int64_t kHour = 3'600'000;
  ASSERT_TRUE(store.add(std::vector{move_of(kAnn, "n2", 10 * kHour + 5), move_of(kAnn, "n2", kHour),
                                    move_of(kBob, "n2", 10 * kHour, "n2 is full"),
                                    move_of(kBob, "n3", 10 * kHour)}));
  const auto by_node = store.sum(std::nullopt, "node", 0);
  ASSERT_TRUE(by_node) << by_node.error().message();
  ASSERT_EQ(by_node->sums_size(), 2);
  const local::MoveSum& first = by_node->sums(0);
  EXPECT_EQ(first.key(), "n2");
  EXPECT_EQ(first.moves(), 2U);
  EXPECT_EQ(first.failed(), 1U);
  EXPECT_EQ(first.bytes(), 8192U);
  EXPECT_EQ(first.freeze_ns(), 4'000'000U);
  EXPECT_EQ(first.longest_freeze_ns(), 2'000'000U);
  EXPECT_EQ(first.duration_ns(), 18'000'000U);

  const auto by_hour = store.sum(std::nullopt, "hour", 0);
  ASSERT_TRUE(by_hour);
  ASSERT_EQ(by_hour->sums_size(), 2);
  EXPECT_EQ(by_hour->sums(0).key(), std::to_string(10 * kHour));
  const auto lately = store.sum(std::nullopt, "user", 2 * kHour);
  ASSERT_TRUE(lately);
  EXPECT_EQ(lately->sums_size(), 2);
  EXPECT_FALSE(store.sum(std::nullopt, "weather", 0));
}

local::EndedJob job_of(uid_t uid, std::uint64_t away_ns, std::uint64_t moves) {
  local::EndedJob job;
  job.set_when_ms(5000);
  job.set_command("burn");
  job.set_uid(uid);
  job.set_cpu_home_ns(10);
  job.set_cpu_away_ns(away_ns);
  job.set_wall_ns(100);
  job.set_moves(moves);
  return job;
}

TEST_F(MoveStoreTest, EndedJobsAreSummedUp) {
  MoveStore store(path_, 10);
  ASSERT_TRUE(
      store.add({}, std::vector{job_of(kAnn, 5, 1), job_of(kAnn, 0, 0), job_of(kBob, 50, 2)}));
  const auto sums = store.sum_jobs(std::nullopt, "user", 0);
  ASSERT_TRUE(sums) << sums.error().message();
  ASSERT_EQ(sums->sums_size(), 2);
  EXPECT_EQ(sums->sums(0).key(), std::to_string(kBob));  // who has used most
  const local::JobSum& ann = sums->sums(1);
  EXPECT_EQ(ann.jobs(), 2u);
  EXPECT_EQ(ann.moved(), 1u);
  EXPECT_EQ(ann.cpu_home_ns(), 20u);
  EXPECT_EQ(ann.cpu_away_ns(), 5u);
  EXPECT_EQ(ann.wall_ns(), 200u);
  EXPECT_EQ(store.sum_jobs(kAnn, "day", 0)->sums_size(), 1);
  EXPECT_FALSE(store.sum_jobs(kAnn, "node", 0));
}

TEST_F(MoveStoreTest, AFileOfTheFirstReleaseKeepsItsMoves) {
  ASSERT_TRUE(MoveStore(path_, 10).add(std::vector{move_of(kAnn, "n2")}));
  execute("DROP TABLE jobs");
  execute("PRAGMA user_version = 1");
  MoveStore store(path_, 10);
  EXPECT_TRUE(store.add({}, std::vector{job_of(kAnn, 5, 1)}));
  EXPECT_EQ(targets(store), Targets{"n2"});
  EXPECT_FALSE(std::filesystem::exists(path_ + ".damaged"));
}

TEST_F(MoveStoreTest, OnlyItsOwnerReadsTheFile) {
  write_file("");
  ASSERT_EQ(::chmod(path_.c_str(), 0644), 0);
  MoveStore store(path_, 10);
  ASSERT_TRUE(store.add(std::vector{move_of(kAnn, "n2")}));
  for (const auto& entry : std::filesystem::directory_iterator(directory_)) {
    struct stat status {};
    ASSERT_EQ(::stat(entry.path().c_str(), &status), 0);
    EXPECT_EQ(status.st_mode & 0777, 0600U) << entry.path();
  }
}

TEST_F(MoveStoreTest, ADamagedFileIsMovedAsideAndANewOneBegins) {
  write_file(std::string(8192, 'x'));
  MoveStore store(path_, 10);
  EXPECT_EQ(targets(store), Targets());
  ASSERT_TRUE(store.add(std::vector{move_of(kAnn, "n2")}));
  EXPECT_EQ(targets(store), Targets{"n2"});
  EXPECT_EQ(std::filesystem::file_size(path_ + ".damaged"), 8192U);
}

TEST_F(MoveStoreTest, DamageThatShowsOnlyLaterIsMovedAsideToo) {
  ASSERT_TRUE(MoveStore(path_, 100'000).add(std::vector(5000, move_of(kAnn, "n2"))));
  {
    std::fstream file(path_, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(20'480);
    file << std::string(200'000, '\xff');
  }
  MoveStore store(path_, 100'000);
  const auto sums = store.sum(std::nullopt, "node", 0);
  ASSERT_TRUE(sums) << sums.error().message();
  EXPECT_EQ(sums->sums_size(), 0);
  EXPECT_TRUE(std::filesystem::exists(path_ + ".damaged"));
}

TEST_F(MoveStoreTest, DamageIsToldOfTheTimeBeforeItUntilTheOldFileIsRemoved) {
  write_file(std::string(8192, 'x'));
  EXPECT_TRUE(MoveStore(path_, 10).sum_jobs(std::nullopt, "user", 0));
  const MoveStore next_life(path_, 10);
  EXPECT_TRUE(next_life.damage().starts_with("the history was damaged"));
  EXPECT_EQ(next_life.damage((std::time(nullptr) + 2) * 1000), "");
  std::filesystem::remove(path_ + ".damaged");
  EXPECT_EQ(next_life.damage(), "");
}

TEST_F(MoveStoreTest, AnEmptyFileIsOneOfTheOldestVersion) {
  write_file("");
  MoveStore store(path_, 10);
  EXPECT_TRUE(store.add(std::vector{move_of(kAnn, "n2")}));
  EXPECT_FALSE(std::filesystem::exists(path_ + ".damaged"));
}

TEST_F(MoveStoreTest, AFileOfALaterVersionIsKeptAside) {
  ASSERT_TRUE(MoveStore(path_, 10).add(std::vector{move_of(kAnn, "n2")}));
  execute("PRAGMA user_version = 1000000");
  MoveStore store(path_, 10);
  EXPECT_EQ(targets(store), Targets());
  EXPECT_TRUE(std::filesystem::exists(path_ + ".damaged"));
}

TEST_F(MoveStoreTest, WhatCannotBeOpenedIsAnErrorUntilItCan) {
  ASSERT_EQ(::mkdir(path_.c_str(), 0700), 0);
  MoveStore store(path_, 10);
  EXPECT_FALSE(store.add(std::vector{move_of(kAnn, "n2")}));
  ASSERT_EQ(::rmdir(path_.c_str()), 0);
  EXPECT_TRUE(store.add(std::vector{move_of(kAnn, "n2")}));
}

// ---------------------------------------------------------------------------- with its thread

class MoveHistoryTest : public MoveStoreTest {
 protected:
  MoveHistoryTest() : loop_(std::move(*EventLoop::create())) {}

  std::unique_ptr<MoveHistory> start() { return *MoveHistory::start(*loop_, path_, 100'000); }
  /// Runs the loop until the answer is there.
  Result<LocalServer::Replies> list(MoveHistory& history) {
    Result<LocalServer::Replies> answer = refusal("no answer");
    history.list(std::nullopt, {}, [&](Result<LocalServer::Replies> replies) {
      answer = std::move(replies);
      loop_->stop();
    });
    EXPECT_TRUE(loop_->run());
    return answer;
  }

  std::unique_ptr<EventLoop> loop_;
};

TEST_F(MoveHistoryTest, AnAnswerHasAllThatWasAddedBefore) {
  const auto history = start();
  for (int i = 0; i < 50; ++i) history->add(move_of(kAnn, "n2"));
  const auto answer = list(*history);
  ASSERT_TRUE(answer) << answer.error().message();
  EXPECT_EQ(answer->at(0).moves().moves_size(), 50);
  EXPECT_EQ(history->waiting().moves, 0U);
}

TEST_F(MoveHistoryTest, WhatWaitsAtTheEndIsWritten) {
  start()->add(move_of(kAnn, "n2"));
  MoveStore store(path_, 10);
  EXPECT_EQ(targets(store), Targets{"n2"});
}

TEST_F(MoveHistoryTest, ADiskThatTakesNothingCostsOnlyTheOldestMoves) {
  ASSERT_EQ(::mkdir(path_.c_str(), 0700), 0);
  const auto history = start();
  for (std::size_t i = 0; i < MoveHistory::kMostWaiting + 5; ++i) history->add(move_of(kAnn, "n2"));
  EXPECT_FALSE(list(*history));  // and so the thread has nothing in its hands
  EXPECT_EQ(history->waiting().moves, MoveHistory::kMostWaiting);
  EXPECT_EQ(history->waiting().lost, 5U);
}

TEST_F(MoveHistoryTest, ManyQuestionsAtATimeAreRefused) {
  const auto history = start();
  std::size_t refused = 0;
  for (std::size_t i = 0; i < MoveHistory::kMostQuestions + 3; ++i)
    history->list(std::nullopt, {}, [&](const Result<LocalServer::Replies>& replies) {
      if (!replies) ++refused;
    });
  EXPECT_EQ(refused, 3U);
}

}  // namespace
}  // namespace drover::move_history_test
