#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>

#include "loadd/placement/queue.h"

namespace drover::start_queue_test {
namespace {

using std::chrono::seconds;

class StartQueueTest : public ::testing::Test {
 protected:
  StartQueueTest() {
    for (const char* name : {"n1", "n2", "n3", "n4"}) {
      KnownNode known;
      known.vector.node = name;
      known.vector.load.cpus = 1;
      known.vector.load.free_bytes = known.vector.load.total_bytes = 16'000'000'000;
      known.zone = "lab";
      known.health = NodeHealth::kAlive;
      nodes_.push_back(known);
    }
  }

  void wait(std::uint64_t id, uid_t uid, seconds waited = {}, WantedPlace wanted = {},
            std::uint32_t priority = 0) {
    reserved_[static_cast<pid_t>(id)] = wanted.resources();
    queue_.add({static_cast<pid_t>(id), uid, std::move(wanted), "job", now_ - waited, priority});
  }
  void busy(std::size_t node, double threads) {
    nodes_[node].vector.load.runnable = threads;
    nodes_[node].vector.sequence++;
  }
  /// The ids that start in this second. They run from now on, if `run`.
  std::vector<std::uint64_t> start(bool run = true) {
    now_ += seconds(1);
    balancer_.decide(now_, nodes_, jobs_);
    std::vector<std::uint64_t> ids;
    for (const StartQueue::Start& start : queue_.start(now_, nodes_, balancer_)) {
      ids.push_back(static_cast<std::uint64_t>(start.pid));
      JobFigures job;
      job.pid = job.root_pid = start.pid;
      job.reserved = reserved_[start.pid];
      job.where = start.node;
      job.cpus = Cpus(1);
      job.span = Seconds(1);
      if (run) jobs_.push_back(job);
    }
    return ids;
  }

  /// What starts at this very moment.
  std::vector<StartQueue::Start> start_now() { return queue_.start(now_, nodes_, balancer_); }
  void end(pid_t pid) {
    std::erase_if(jobs_, [&](const JobFigures& job) { return job.pid == pid; });
    queue_.ended(pid);
    balancer_.job_ended(now_, pid);
  }

  std::vector<KnownNode> nodes_;
  std::vector<JobFigures> jobs_;
  std::map<pid_t, Resources> reserved_;
  StartQueue::TimePoint now_{std::chrono::hours(1)};
  Balancer balancer_{{"n1", {"lab"}}, {}, 1};
  StartQueue queue_{"n1", 1};
};

TEST_F(StartQueueTest, AsManyStartAsThereIsRoomFor) {
  for (std::uint64_t id = 1; id <= 6; ++id) wait(id, 1000);
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{1, 2, 3, 4}));
  EXPECT_TRUE(start().empty());
  EXPECT_EQ(queue_.list(now_).entries_size(), 2);
  jobs_.erase(jobs_.begin());
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{5}));
}

TEST_F(StartQueueTest, APlaceIsFreeTheMomentThatItsJobEnds) {
  for (std::uint64_t id = 1; id <= 6; ++id) wait(id, 1000);
  ASSERT_EQ(start().size(), 4U);
  const std::string first = jobs_[0].where;
  end(1);  // before it was ever listed
  auto next = start_now();
  ASSERT_EQ(next.size(), 1U);
  EXPECT_EQ(next[0].node, first);
  EXPECT_TRUE(start().empty());
  const std::string second = jobs_[0].where;
  end(2);
  next = start_now();
  ASSERT_EQ(next.size(), 1U);
  EXPECT_EQ(next[0].node, second);
  EXPECT_EQ(queue_.size(), 0U);
}

TEST_F(StartQueueTest, AJobThatHasNotLeftYetTakesOnlyItsOwnPlace) {
  wait(1, 1000, {}, {0, {"n2"}});
  ASSERT_EQ(start().size(), 1U);
  jobs_[0].where = "n1";
  for (std::uint64_t id = 2; id <= 6; ++id) wait(id, 1000);
  EXPECT_EQ(start().size(), 3U);
  for (const JobFigures& job : jobs_) EXPECT_NE(job.where, "n2");
}

TEST_F(StartQueueTest, WhatWasListedWhileItWaitedCountsOnce) {
  nodes_.resize(1);
  nodes_[0].vector.load.cpus = 2;
  JobFigures& waiting = jobs_.emplace_back();
  waiting.pid = 1;
  waiting.where = "n1";
  wait(1, 1000);
  ASSERT_EQ(start(false).size(), 1U);
  waiting.cpus = Cpus(1);
  waiting.span = Seconds(1);
  wait(2, 1000);
  wait(3, 1000);
  EXPECT_EQ(start(false), (std::vector<std::uint64_t>{2}));
}

TEST_F(StartQueueTest, AJobThatHasGoneElsewhereCountsThere) {
  wait(1, 1000, {}, {0, {"n2"}});
  ASSERT_EQ(start().size(), 1U);
  jobs_[0].where = "n3";
  jobs_[0].since_move = Seconds(0.5);
  wait(2, 1000, {}, {0, {"n2"}});
  wait(3, 1000, {}, {0, {"n3"}});
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{2}));
}

TEST_F(StartQueueTest, TheLoadOfJobsThatHaveEndedIsNotTakenForThatOfOthers) {
  nodes_.resize(2);
  nodes_[1].vector.load.guests = 1;
  // Each runs for two seconds, and its node always says that it is busy.
  for (std::uint64_t id = 1; id <= 20; ++id) {
    wait(id, 1000, {}, {0, {"n2"}});
    const auto started = start_now();
    ASSERT_EQ(started.size(), 1U) << id;
    JobFigures& job = jobs_.emplace_back();
    job.pid = started[0].pid;
    job.where = "n2";
    job.cpus = Cpus(1);
    job.span = Seconds(1);
    balancer_.decide(now_, nodes_, jobs_);
    busy(1, 1);
    start();
    busy(1, 1);
    now_ += seconds(1);
    end(started[0].pid);
  }
}

TEST_F(StartQueueTest, UsersTakeTurns) {
  for (std::uint64_t id = 1; id <= 10; ++id) wait(id, 1000, seconds(60));
  wait(11, 1001);
  wait(12, 1001);
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{1, 11, 2, 12}));
  EXPECT_EQ(queue_.waiting_users(), 1U);
  EXPECT_EQ(queue_.least_running(), 2U);
}

TEST_F(StartQueueTest, WhoBringsWaitingTimeAlongKeepsItsPlace) {
  wait(1, 1000, seconds(5));
  wait(2, 1000, seconds(100));
  const local::Queue list = queue_.list(now_);
  EXPECT_EQ(list.entries(0).pid(), 2);
  EXPECT_EQ(list.entries(0).position(), 1U);
  EXPECT_EQ(list.entries(0).waited_ms(), 100000U);
}

TEST_F(StartQueueTest, SpecialWantsDoNotHoldUpTheOthers) {
  busy(1, 1);
  wait(1, 1000, seconds(10), {0, {"n2"}});
  wait(2, 1000);
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{2}));
}

TEST_F(StartQueueTest, AUserElsewhereWithFewerRunningJobsIsFirst) {
  for (std::uint64_t id = 1; id <= 3; ++id) wait(id, 1000);
  for (std::size_t node : {1, 2, 3}) busy(node, 1);
  ASSERT_EQ(start().size(), 1U);
  busy(1, 0);
  nodes_[3].vector.waiting = 1;
  nodes_[3].vector.least_running = 0;
  for (int i = 0; i < 5; ++i) EXPECT_TRUE(start().empty());
  // It does not take the room: nobody has to wait for ever.
  std::size_t started = 0;
  for (int i = 0; i < 10; ++i) started += start().size();
  EXPECT_EQ(started, 1U);
}

TEST_F(StartQueueTest, WhoSaysForEverThatItWaitsHoldsNobodyUp) {
  for (KnownNode& known : nodes_) known.vector.load.cpus = 8;
  wait(1, 1000);
  ASSERT_EQ(start().size(), 1U);
  for (std::uint64_t id = 2; id <= 11; ++id) wait(id, 1000);
  nodes_[3].vector.waiting = 1;
  std::size_t started = 0;
  for (int i = 0; i < 20; ++i) started += start().size();
  EXPECT_EQ(started, 10U);
}

TEST_F(StartQueueTest, OthersNeedNotWaitForWhatOnlyOneNodeCanRun) {
  wait(1, 1000, {}, {0, {"n9"}});
  wait(2, 1001, {}, {1'000'000'000'000'000, {}});
  EXPECT_TRUE(start().empty());
  EXPECT_EQ(queue_.waiting_users(), 0U);
}

WantedPlace needing(std::uint32_t cpus, std::uint64_t gigabytes) {
  return {.memory_bytes = gigabytes * 1'000'000'000, .only_nodes = {}, .cpus = cpus};
}

TEST_F(StartQueueTest, MemoryIsReservedBeforeItIsUsed) {
  for (KnownNode& known : nodes_) known.vector.load.cpus = 8;
  for (std::uint64_t id = 1; id <= 9; ++id) wait(id, 1000, {}, needing(0, 10));
  EXPECT_EQ(start().size(), 4U);
  for (int i = 0; i < 20; ++i) EXPECT_TRUE(start().empty());
  EXPECT_TRUE(queue_.list(now_).entries(0).why().contains("too little memory"));
  end(2);
  EXPECT_EQ(start_now().size(), 1U);
}

TEST_F(StartQueueTest, MemoryThatIsUsedDoesNotCountTwice) {
  nodes_.resize(1);
  nodes_[0].vector.load.cpus = 8;
  wait(1, 1000, {}, needing(0, 6));
  ASSERT_EQ(start().size(), 1U);
  jobs_[0].memory = 6'000'000'000;
  nodes_[0].vector.load.free_bytes -= jobs_[0].memory;
  for (int i = 0; i < 20; ++i) busy(0, 1), start();
  wait(2, 1000, {}, needing(0, 6));
  wait(3, 1000, {}, needing(0, 6));
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{2}));
}

TEST_F(StartQueueTest, WhatOtherHomesHaveReservedIsNotGivenAway) {
  nodes_.resize(2);
  for (KnownNode& known : nodes_) known.vector.load.cpus = 4;
  nodes_[1].vector.reserved = {3, 10e9};
  nodes_[1].vector.unused_bytes = 10e9;
  for (const WantedPlace& wanted : {needing(2, 0), needing(0, 10)})
    for (int i = 0; i < 3; ++i) EXPECT_EQ(*balancer_.free_node(now_, nodes_, wanted), "n1");
  nodes_[0].vector.load.free_bytes = 0;
  EXPECT_FALSE(balancer_.free_node(now_, nodes_, needing(2, 0)));
  EXPECT_FALSE(balancer_.free_node(now_, nodes_, needing(0, 10)));
  EXPECT_EQ(*balancer_.free_node(now_, nodes_, needing(1, 4)), "n2");
}

TEST_F(StartQueueTest, GuestsGetNoMoreThanGuestCpus) {
  nodes_.resize(2);
  nodes_[1].vector.load.cpus = 8;
  nodes_[1].vector.guest_cpus = 2;
  for (std::uint64_t id = 1; id <= 9; ++id) wait(id, 1000);
  EXPECT_EQ(start().size(), 3U);
}

TEST_F(StartQueueTest, PriorityPassesOnlyTheUsersOwnJobs) {
  wait(1, 1001, seconds(30));
  wait(2, 1000, seconds(20));
  wait(3, 1000, seconds(10), {}, 5);
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{1, 3, 2}));
}

TEST_F(StartQueueTest, SmallJobsDoNotPassALargeOneForEver) {
  nodes_.resize(1);
  nodes_[0].vector.load.cpus = 4;
  for (std::uint64_t id = 1; id <= 4; ++id) wait(id, 1000, {}, needing(1, 0));
  ASSERT_EQ(start().size(), 4U);
  for (JobFigures& job : jobs_) job.best = true;
  wait(5, 1000, seconds(1), needing(4, 0));
  for (std::uint64_t id = 6; id <= 9; ++id) wait(id, 1000);
  for (const pid_t pid : {1, 2, 3}) {
    end(pid);
    EXPECT_TRUE(start().empty());
  }
  end(4);
  EXPECT_EQ(start(), (std::vector<std::uint64_t>{5}));
}

TEST_F(StartQueueTest, JobsThatHaveComeHomeGetFreeCpusBeforeNewOnes) {
  for (std::uint64_t id = 1; id <= 9; ++id) wait(id, 1000);
  ASSERT_EQ(start().size(), 4U);
  for (JobFigures& job : jobs_) {
    job.best = job.at_home = true;
    job.where = "n1";
    job.since_move = Seconds(0.1);
    job.only_nodes = {"n1"};
  }
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(start().empty());
}

TEST_F(StartQueueTest, ALineWhoseTaskIsDiscardedKeepsItsNode) {
  wait(1, 1000, {}, {0, {"n2"}});
  ASSERT_EQ(start().size(), 1U);
  jobs_[0].best = jobs_[0].is_task = true;
  wait(2, 1000, {}, {0, {"n2"}});
  EXPECT_TRUE(start().empty());
  jobs_[0].is_task = false;
  jobs_[0].at_home = true;
  jobs_[0].where = "n1";
  EXPECT_TRUE(start().empty());
}

TEST_F(StartQueueTest, ALineThatIsHeldAtHomeBeforeOrAfterItsTaskLetsNoOtherStart) {
  for (std::uint64_t id = 1; id <= 5; ++id) wait(id, 1000);
  ASSERT_EQ(start().size(), 4U);
  JobFigures& line = *std::ranges::find(jobs_, "n2", &JobFigures::where);
  const auto stays_full = [&](bool is_task, const char* where, int periods) {
    line.best = true;
    line.is_task = is_task;
    line.where = where;
    line.at_home = line.where == "n1";
    for (int i = 0; i < periods; ++i) ASSERT_TRUE(start().empty()) << where << " " << i;
  };
  ASSERT_NO_FATAL_FAILURE(stays_full(true, "n1", 10));
  ASSERT_NO_FATAL_FAILURE(stays_full(true, "n2", 3));
  ASSERT_NO_FATAL_FAILURE(stays_full(true, "n1", 2));
  line.settled = true;
  line.working = false;
  line.span = {};
  stays_full(false, "n1", 3);
}

TEST_F(StartQueueTest, ALineThatEndsWhileItIsHeldAtHomeLeavesItsNodeFree) {
  wait(1, 1000, {}, {0, {"n2"}});
  ASSERT_EQ(start().size(), 1U);
  jobs_[0].best = jobs_[0].is_task = true;
  wait(2, 1000, {}, {0, {"n2"}});
  EXPECT_TRUE(start().empty());
  jobs_[0].at_home = true;
  jobs_[0].where = "n1";
  EXPECT_TRUE(start().empty());
  jobs_.clear();
  EXPECT_EQ(start().size(), 1U);
}

// The model is a sum for each node. Jobs take their memory at any time, and vectors tell it late.
TEST_F(StartQueueTest, NoReservationIsExceededAndEveryJobStarts) {
  std::mt19937 random(1);
  for (KnownNode& known : nodes_) known.vector.load.cpus = 4;
  constexpr std::uint64_t kJobs = 400;
  std::uint64_t submitted = 0, started = 0;
  for (int second = 0; second < 5000 && started < kJobs; ++second) {
    while (submitted < kJobs && queue_.size() < 5)
      wait(++submitted, 1000 + random() % 3, {}, needing(1 + random() % 4, 1 + random() % 14),
           random() % 2);
    started += start().size();
    for (KnownNode& known : nodes_) {
      Load& load = known.vector.load;
      Resources reserved;
      load.free_bytes = load.total_bytes;
      for (const JobFigures& job : jobs_) {
        if (job.where != known.vector.node) continue;
        reserved += job.reserved;
        load.free_bytes -= job.memory;
      }
      ASSERT_LE(reserved.cpus, load.cpus) << second;
      ASSERT_LE(reserved.bytes, static_cast<double>(load.total_bytes)) << second;
      if (random() % 2 == 0) known.vector.sequence++;
    }
    for (JobFigures& job : jobs_) {
      job.never_automatic = true;
      if (random() % 3 == 0) job.memory = static_cast<std::uint64_t>(job.reserved.bytes);
    }
    if (!jobs_.empty() && random() % 2 == 0) end(jobs_[random() % jobs_.size()].pid);
  }
  EXPECT_EQ(started, kJobs);
}

TEST_F(StartQueueTest, WhoHasGoneDoesNotStart) {
  wait(1, 1000);
  queue_.remove(1);
  EXPECT_TRUE(start().empty());
  EXPECT_EQ(queue_.waiting_users(), 0U);
}

}  // namespace
}  // namespace drover::start_queue_test
