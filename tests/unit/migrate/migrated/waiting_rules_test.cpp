#include "migrate/migrated/waiting/waiting_rules.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <random>

namespace drover::waiting_rules_test {

constexpr double kMb = 1 << 20;
constexpr double kStep = 0.05, kFillsPerSecond = 300 * kMb, kMovesPerSecond = 100 * kMb;
constexpr pid_t kParent = 1000;

/// It fills its memory, may meet all others, computes, and ends.
struct Worker {
  enum class Barrier : std::uint8_t { kNone, kSleeping, kSpinning };

  double needs = 150 * kMb;
  double work_s = 3;
  Barrier barrier = Barrier::kNone;
  bool copies = false;  ///< its pages are copied on a write, so its resident size stays the same
  bool can_move = true;
  std::optional<Lineage::HeldCommand> command{};  ///< until it starts

  double bytes = 0, cpu_s = 0;
  double stopped_s = 0, held_s = 0;
  std::optional<double> arrives{};  ///< when its move ends
  bool is_away = false, has_ended = false;
};

struct Cluster {
  double cpus = 2;
  double memory = 800 * kMb;
  double room_elsewhere = 0;
  double nodes_leave = HUGE_VAL;  ///< then workers that are away begin again at home
  bool has_rules = true;
};

/// A home whose CPUs are shared evenly, and a loadd that moves stopped workers once a second.
class Job {
 public:
  Job(Cluster cluster, std::vector<Worker> workers)
      : cluster_(cluster), workers_(std::move(workers)) {}

  /// The seconds until all have ended or home's memory has run out, or `most`.
  double run(double most = 300) {
    while (now() < most && !was_killed_ && !std::ranges::all_of(workers_, &Worker::has_ended)) {
      if (cluster_.has_rules) rules_.update(time(), home(), processes());
      move();
      compute();
      was_killed_ = used() > cluster_.memory;
      ++steps_;
    }
    return now();
  }
  bool was_killed() const { return was_killed_; }
  double most(double Worker::*seconds) const {
    return std::ranges::max(workers_, {}, seconds).*seconds;
  }
  /// A loop in the parent polls with a new process each time.
  void let_parent_poll() { polls_ = true; }

 private:
  double now() const { return steps_ * kStep; }
  WaitingRules::TimePoint time() const {
    return WaitingRules::TimePoint(std::chrono::milliseconds(std::lround(now() * 1000)));
  }
  pid_t pid_of(const Worker& one) const { return static_cast<pid_t>(&one - workers_.data() + 1); }
  bool waits(const Worker& one) const { return rules_.waits().contains(pid_of(one)); }
  bool has_nodes() const { return cluster_.room_elsewhere > 0 && now() < cluster_.nodes_leave; }
  static bool is_at_home(const Worker& one) { return !one.is_away && !one.has_ended; }
  bool is_at_barrier(const Worker& one) const {
    return one.barrier != Worker::Barrier::kNone && one.bytes >= one.needs && !have_met_;
  }
  bool is_busy(const Worker& one) const {
    return !one.has_ended && !one.command && !waits(one) &&
           !(is_at_barrier(one) && one.barrier == Worker::Barrier::kSleeping);
  }
  double used() const {
    double bytes = 0;
    for (const Worker& one : workers_) bytes += is_at_home(one) ? one.bytes : 0;
    return bytes;
  }

  WaitingRules::Home home() const {
    const auto total = static_cast<std::uint64_t>(cluster_.memory);
    const auto resident = static_cast<std::uint64_t>(used());
    return {cluster_.cpus, cluster_.room_elsewhere == 0, total - resident,
            WaitingRules::reserve_of(total, total - resident, resident, cluster_.cpus)};
  }
  std::vector<WaitingRules::Process> processes() const {
    std::vector<WaitingRules::Process> all{{.pid = kParent}};
    for (const Worker& one : workers_)
      if (is_at_home(one))
        all.push_back({.pid = pid_of(one),
                       .parent = kParent,
                       .bytes = static_cast<std::uint64_t>(one.copies ? one.needs : one.bytes),
                       .faults = static_cast<std::uint64_t>(one.bytes / 4096),
                       .is_busy = is_busy(one),
                       .is_moving = one.arrives.has_value(),
                       .command = one.command});
    if (polls_) all.push_back({.pid = kParent + 1 + steps_ / 4, .parent = kParent});
    return all;
  }

  void move() {
    const bool is_round = steps_ % std::lround(1 / kStep) == 0;
    for (Worker& one : workers_) {
      if (one.is_away && !one.has_ended && !has_nodes()) one.is_away = false, one.bytes = 0;
      if (one.arrives && now() >= *one.arrives) {
        one.arrives.reset();
        one.is_away = one.can_move && has_nodes();
      } else if (is_round && waits(one) && !one.command && !one.arrives && has_nodes() &&
                 promised_ + one.needs <= cluster_.room_elsewhere) {
        promised_ += one.can_move ? one.needs : 0;
        one.arrives = now() + (one.can_move ? one.bytes / kMovesPerSecond : 0);
      }
    }
  }

  void compute() {
    have_met_ = have_met_ || std::ranges::all_of(workers_, [](const Worker& one) {
                  return one.bytes >= one.needs;
                });
    for (Worker& one : workers_) {
      if (waits(one)) (one.command ? one.held_s : one.stopped_s) += kStep;
      if (!waits(one)) one.command.reset();
    }
    const auto crowd = static_cast<double>(std::ranges::count_if(
        workers_, [this](const Worker& one) { return is_at_home(one) && is_busy(one); }));
    for (Worker& one : workers_) {
      if (!is_busy(one) || is_at_barrier(one)) continue;
      const double cpu_s = kStep * (one.is_away ? 1 : std::min(1.0, cluster_.cpus / crowd));
      if (one.bytes >= one.needs) one.cpu_s += cpu_s;
      one.bytes = std::min(one.needs, one.bytes + cpu_s * kFillsPerSecond);
      one.has_ended = one.cpu_s >= one.work_s;
    }
  }

  Cluster cluster_;
  std::vector<Worker> workers_;
  WaitingRules rules_;
  int steps_ = 0;
  double promised_ = 0;
  bool have_met_ = false, was_killed_ = false, polls_ = false;
};

class Waiting : public testing::Test {
 protected:
  double between(double least, double most) {
    return std::uniform_real_distribution(least, most)(dice_);
  }
  bool toss() { return dice_() % 2 == 0; }

  std::vector<Worker> random_workers() {
    std::vector<Worker> workers(2 + dice_() % 14);
    const auto barrier = static_cast<Worker::Barrier>(dice_() % 3);
    const bool copies = toss(), can_move = toss();
    for (Worker& one : workers)
      one = {between(40, 300) * kMb, between(0.1, 2), barrier, copies, can_move || toss()};
    return workers;
  }
  Cluster random_cluster(double memory) {
    return {1.0 + static_cast<double>(dice_() % 2), memory, toss() ? between(1, 4000) * kMb : 0,
            toss() ? between(0, 10) : HUGE_VAL};
  }
  static double needs_of(const std::vector<Worker>& workers) {
    double all = 0;
    for (const Worker& one : workers) all += one.needs;
    return all;
  }
  static double without_rules(Cluster cluster, const std::vector<Worker>& workers) {
    cluster.has_rules = false;
    return Job(cluster, workers).run();
  }

  std::mt19937 dice_{1};
};

TEST_F(Waiting, NoWorkerOfAJobThatLeavesTheReserveIsEverStopped) {
  for (int round = 0; round < 40; ++round) {
    const auto workers = random_workers();
    const Cluster cluster = random_cluster(1.15 * needs_of(workers) + 130 * kMb);
    Job job(cluster, workers);
    EXPECT_EQ(job.run(), without_rules(cluster, workers)) << round;
    EXPECT_EQ(job.most(&Worker::stopped_s), 0) << round;
  }
}

TEST_F(Waiting, CommandsThatLeaveTheReserveStartAndEndAtMostASecondLate) {
  for (int round = 0; round < 40; ++round) {
    auto workers = random_workers();
    const Lineage::HeldCommand command{{}, toss() ? 0 : std::uint64_t{100 << 20}, toss()};
    for (Worker& one : workers) one.needs = 100 * kMb, one.copies = false, one.command = command;
    const Cluster cluster = random_cluster(1.15 * needs_of(workers) + 130 * kMb);
    Job job(cluster, workers);
    EXPECT_LE(job.run(), without_rules(cluster, workers) + 1) << round;
    EXPECT_LE(job.most(&Worker::held_s), 1) << round;
    EXPECT_EQ(job.most(&Worker::stopped_s), 0) << round;
  }
}

TEST_F(Waiting, AJobThatFitsOnlyWithTheReserveEndsWithinSeconds) {
  int stopped = 0;
  for (int round = 0; round < 80; ++round) {
    auto workers = random_workers();
    if (round % 4 == 0)
      for (Worker& one : workers)
        one.command = {{}, static_cast<std::uint64_t>(between(0, 4) * one.needs), false};
    const Cluster cluster = random_cluster(between(1.001, 1.1) * needs_of(workers));
    Job job(cluster, workers);
    if (toss()) job.let_parent_poll();
    EXPECT_LT(job.run(), 1.5 * without_rules(cluster, workers) + 10) << round;
    EXPECT_FALSE(job.was_killed()) << round;
    stopped += job.most(&Worker::stopped_s) > 0 ? 1 : 0;
  }
  EXPECT_GT(stopped, 20);
}

TEST_F(Waiting, AJobThatFitsOnlyIntoTheClusterIsNotKilled) {
  for (int round = 0; round < 40; ++round) {
    auto workers = random_workers();
    for (Worker& one : workers) one.can_move = true;
    const double all = needs_of(workers);
    Job job({2, std::max(200 * kMb, between(0.1, 0.9) * all), all}, workers);
    EXPECT_LT(job.run(), 300) << round;
    EXPECT_FALSE(job.was_killed()) << round;
  }
}

// If a released worker had to grow first, each of many could fill memory for a time slice.
TEST_F(Waiting, AWorkerThatGoesOnIsStoppedAgainBeforeItHasHadACpu) {
  using std::chrono::milliseconds;
  WaitingRules rules;
  const auto waits_at = [&](int ms, std::uint64_t available) {
    return rules
        .update(WaitingRules::TimePoint(milliseconds(ms)), {1, false, available, 100},
                {{.pid = 1, .parent = kParent, .is_busy = true}})
        .contains(1);
  };
  EXPECT_TRUE(waits_at(0, 99));
  EXPECT_FALSE(waits_at(1500, 100));
  EXPECT_TRUE(waits_at(1510, 99));
  EXPECT_FALSE(waits_at(1520, 100));
  EXPECT_FALSE(waits_at(2600, 99)) << "it has run for a second without growing";
}

TEST_F(Waiting, SpinningWorkersThatFitNowhereAreLeftToTheKernel) {
  const std::vector<Worker> workers(
      8, {.needs = 130 * kMb, .barrier = Worker::Barrier::kSpinning, .can_move = false});
  Job job({.room_elsewhere = 8000 * kMb}, workers);
  job.let_parent_poll();
  EXPECT_LT(job.run(), 7);
  EXPECT_TRUE(job.was_killed());
}

TEST_F(Waiting, BriefWorkersThatDoNotFitTogetherRunInTurns) {
  Job job({}, std::vector<Worker>(7, {.work_s = 0.5}));
  EXPECT_LT(job.run(), 10);
  EXPECT_FALSE(job.was_killed());
}

TEST_F(Waiting, AWideBuildOfLongRecipesStaysWithinHomesMemory) {
  for (const std::uint64_t peak : {0, 150 << 20}) {
    Job job({}, std::vector<Worker>(24, {.work_s = 10, .command = {{{}, peak, true}}}));
    EXPECT_LT(job.run(), 1.1 * 24 * 10.5 / 2) << peak;
    EXPECT_FALSE(job.was_killed()) << peak;
  }
}

TEST_F(Waiting, RecipesThatSleepUntilAllHaveStartedDoStartDespiteAWrongPeak) {
  Job job({}, std::vector<Worker>(8, {.needs = kMb,
                                      .work_s = 0.1,
                                      .barrier = Worker::Barrier::kSleeping,
                                      .command = {{{}, 500 << 20, true}}}));
  EXPECT_LT(job.run(), 6);
}

}  // namespace drover::waiting_rules_test
