#include "tools/timeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/foreign_words.h"
#include "common/local/protection.h"

namespace drover {
namespace {

/// A move is written down when it is known how it went: maybe so long after its process has ended.
constexpr std::int64_t kLateMoveUs = 1'000'000;

std::int64_t move_end_us(const local::Move& move) { return move.when_ms() * 1000; }

/// The moves of each process, oldest first. A pid may have been several processes'.
std::map<const local::JobProcess*, std::vector<const local::Move*>> moves_by_process(
    const local::ProcessList& job, std::span<const local::Move> moves) {
  std::multimap<std::int32_t, const local::JobProcess*> by_pid;
  for (const local::JobProcess& process : job.processes()) by_pid.emplace(process.pid(), &process);
  std::map<const local::JobProcess*, std::vector<const local::Move*>> found;
  for (const local::Move& move : moves) {
    const local::JobProcess* latest = nullptr;
    for (auto [at, end] = by_pid.equal_range(move.pid()); at != end; ++at)
      if (at->second->began_us() / 1000 <= move.when_ms()) latest = at->second;
    if (latest != nullptr &&
        (latest->ended_us() == 0 || move_end_us(move) <= latest->ended_us() + kLateMoveUs))
      found[latest].push_back(&move);
  }
  for (auto& [process, own] : found) std::ranges::sort(own, {}, &local::Move::id);
  return found;
}

class Timeline {
 public:
  Timeline(const local::ProcessList& job, std::int64_t origin_us)
      : job_(job), origin_us_(origin_us) {
    name("process_name", job.pid(), job.command());
  }

  void add(const local::JobProcess& process, const std::vector<const local::Move*>& moves,
           std::int64_t now_us) {
    name("thread_name", process.pid(), process.command());
    const std::int64_t end =
        std::max(process.ended_us() != 0 ? process.ended_us() : now_us, process.began_us());
    std::int64_t since = process.began_us();
    // Its first moves may have been forgotten.
    std::string node = moves.empty() ? job_.home() : moves.front()->from();
    for (const local::Move* move : moves) {
      const std::int64_t arrived = std::clamp(move_end_us(*move), since, end);
      if (!move->error().empty()) {
        add_failure(process, *move, arrived);
        continue;
      }
      const auto frozen_us = static_cast<std::int64_t>(move->freeze_ns() / 1000);
      const std::int64_t left = std::max(arrived - frozen_us, since);
      add_stay(process, move->from(), since, left);
      add_move(process, *move, left, arrived);
      node = move->to();
      since = arrived;
    }
    add_stay(process, node, since, end);
  }

  Json finish() && {
    for (const auto& [node, changes] : changes_) {
      int there = 0;
      for (const auto& [when, change] : changes) {
        there += change;
        event("C", "node", node, job_.pid(), when, {{"processes", there}});
      }
    }
    return std::move(events_);
  }

 private:
  /// With the tasks that began during it.
  void add_stay(const local::JobProcess& process, const std::string& node, std::int64_t from,
                std::int64_t to) {
    std::int64_t since = from;
    for (const local::TaskRun& task : process.tasks()) {
      if (task.began_us() < from || task.began_us() >= to) continue;
      const std::int64_t began = std::max(task.began_us(), since);
      add_plain_stay(process, node, since, began);
      since = task.ended_us() == 0 ? to : std::clamp(task.ended_us(), began, to);
      add_task(process, task, began, since);
    }
    if (since < to || since == from) add_plain_stay(process, node, since, to);
  }
  void add_task(const local::JobProcess& process, const local::TaskRun& task, std::int64_t from,
                std::int64_t to) {
    const std::string category = task.state() == local::TaskRun::DISCARDED ? "discarded task"
                                 : task.state() == local::TaskRun::FAILED  ? "failed task"
                                                                           : "task";
    const std::string words =
        category + " on " + task.node() + (task.why().empty() ? "" : ": " + task.why());
    Json args = {{"command", plain_words(process.command())},
                 {"node", task.node()},
                 {"cause", task.cause()},
                 {"cpu_s", static_cast<double>(task.cpu_ns()) / 1e9},
                 {"bytes", task.bytes()}};
    event("X", category.c_str(), words, process.pid(), from, std::move(args))["dur"] = to - from;
    ++changes_[task.node()][from];
    --changes_[task.node()][to];
  }
  void add_plain_stay(const local::JobProcess& process, const std::string& node, std::int64_t from,
                      std::int64_t to) {
    Json args = {{"command", plain_words(process.command())}, {"parent", process.parent()}};
    event("X", "stay", node, process.pid(), from, std::move(args))["dur"] = to - from;
    ++changes_[node][from];
    --changes_[node][to];
  }
  void add_move(const local::JobProcess& process, const local::Move& move, std::int64_t from,
                std::int64_t to) {
    const std::string words = fmt::format("to {}: {}", move.to(), move.reason());
    const char* const category = move.reason() == kReasonOfRecovery ? kReasonOfRecovery : "move";
    event("X", category, words, process.pid(), from, args_of(move))["dur"] = to - from;
  }
  void add_failure(const local::JobProcess& process, const local::Move& move, std::int64_t when) {
    if (move.reason() == kReasonOfLoss) {
      event("I", kReasonOfLoss, move.error(), process.pid(), when, args_of(move))["s"] = "t";
      return;
    }
    const std::string words = fmt::format("move to {} failed: {}", move.to(), move.error());
    event("I", "failed move", words, process.pid(), when, args_of(move))["s"] = "t";
  }
  static Json args_of(const local::Move& move) {
    return {{"from", move.from()},
            {"to", move.to()},
            {"reason", move.reason()},
            {"bytes", move.bytes()},
            {"duration_s", static_cast<double>(move.duration_ns()) / 1e9}};
  }

  void name(const char* what, std::int32_t pid, const std::string& command) {
    event("M", "__metadata", what, pid, origin_us_, {{"name", plain_words(command)}});
  }
  Json& event(const char* phase, const char* category, const std::string& words, std::int32_t pid,
              std::int64_t when_us, Json args) {
    events_.push_back({{"ph", phase},
                       {"cat", category},
                       {"name", plain_words(words, std::string::npos)},
                       {"pid", job_.pid()},
                       {"tid", pid},
                       {"ts", when_us - origin_us_},
                       {"args", std::move(args)}});
    return events_.back();
  }

  const local::ProcessList& job_;
  std::int64_t origin_us_;
  Json events_ = Json::array();
  std::map<std::string, std::map<std::int64_t, int>> changes_;  // of processes, by node and time
};

}  // namespace

Json timeline_of(const local::ProcessList& job, std::span<const local::Move> moves,
                 std::int64_t now_us) {
  std::int64_t origin_us = now_us;
  for (const local::JobProcess& process : job.processes())
    origin_us = std::min(origin_us, process.began_us());
  auto own_moves = moves_by_process(job, moves);
  Timeline timeline(job, origin_us);
  for (const local::JobProcess& process : job.processes())
    timeline.add(process, own_moves[&process], now_us);
  return {{"traceEvents", std::move(timeline).finish()},
          {"otherData",
           {{"job", job.job()},
            {"command", plain_words(job.command())},
            {"home", job.home()},
            {"began", static_cast<double>(origin_us) / 1e6},
            {"forgotten_processes", job.forgotten()}}}};
}

}  // namespace drover
