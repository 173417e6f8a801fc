// One process that has been seized at its exec, until it runs its program or exits with its task's
// status. It is served by the thread that has seized it.
#pragma once

#include "common/exceptions.h"
#include "migrate/tasks/holder/holding.h"
#include "migrate/tasks/holder/interruption.h"

namespace drover::tasks {

class HeldTask {
 public:
  /// After conflicts and lost nodes, as long as the reason is new: an empty ccache has several.
  static constexpr std::size_t kMostAttempts = 6;
  /// Between looks for signals.
  static constexpr std::chrono::milliseconds kLookPeriod{100};
  /// Until then, a signal discards a task that has several processes.
  static constexpr std::chrono::milliseconds kWitnessAfter{300};
  /// As for a failure of env(1) or timeout(1) themselves.
  static constexpr int kCommitFailedStatus = 125;

  HeldTask(Holding& holding, Candidate candidate, StandIn process)
      : holding_(holding), candidate_(std::move(candidate)), process_(std::move(process)) {}

  void run();

 private:
  using Clock = std::chrono::steady_clock;

  std::optional<int> try_as_task();
  void finish(std::optional<int> wait_status);
  void tell_user(const std::string& words);
  Status check_kind() const;
  void decline(const Error& why) const;
  std::uint64_t cpu_limit_ns() const;
  Status describe();
  Interruption::Parent parent();
  TaskWish wish() const;
  Result<std::string> take_place(bool is_retry);
  /// What a wait for room is for. A command that is no task starts at once if a node has a slot,
  /// since it may be moved there.
  enum class Attempt : std::uint8_t { kFirst, kRetry, kNoTask };
  TaskSlots::Choice await_room(Attempt attempt, std::unique_lock<std::mutex>& lock);
  void say_that_it_waits(const TaskDemand& demand) const;
  wire::Outcome attempt(const std::string& node);
  static std::chrono::milliseconds time_to_next_look();
  MaybeDiscard look(LocalSocket& agent);
  std::optional<wire::Outcome> judge_progress(const wire::Progress& progress);
  void raise_limit(LocalSocket& agent);
  void request_channel(const std::string& node, const std::shared_ptr<LocalSocket>& agent);
  MaybeDiscard judge_failure(LocalSocket& agent, int wait_status);
  void watch_second_run(std::optional<int> wait_status, const std::string& why);
  wire::Outcome commit(LocalSocket& agent, const wire::Outcome& ended);
  MaybeDiscard permit_commit(LocalSocket& agent, const wire::Outcome& ended);
  wire::Outcome await_verdict(LocalSocket& agent, const wire::Outcome& ended);
  void account(const wire::Outcome& outcome, bool recurs);
  void report_activity(const wire::Activity& activity) const;
  void report(const std::string& node, const wire::Outcome* outcome) const;
  wire::Start& start() { return *description_.order.mutable_start(); }

  Holding& holding_;
  Candidate candidate_;
  StandIn process_;
  Interruption interruption_{process_};
  std::optional<ProgramKey> kind_;
  Description description_;
  const bool is_recipe_ = exceptions::kBuildRecipe.has_program(candidate_.parent_command);
  bool is_nested_ = false, is_sent_ = false, is_watched_ = false;
  bool knows_of_makes_end_ = false;  // its node does
  bool waits_ = false, has_room_ = false;
  std::optional<wire::Outcome> discarded_;  // its last attempt
  const Clock::time_point caught_ = Clock::now();
  Clock::time_point began_;
};

}  // namespace drover::tasks
