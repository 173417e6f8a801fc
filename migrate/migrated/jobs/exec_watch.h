// Tells loadd at once when a job has executed one of the programs that it places at their start.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/event_loop.h"
#include "migrate/migrated/jobs/lineage.h"
#include "migrate/process_events.h"

namespace drover {

class ExecWatch {
 public:
  using Program = std::pair<uid_t, std::string>;
  using Answer = std::function<void(const std::vector<pid_t>&)>;

  /// Both outlive this.
  ExecWatch(EventLoop& loop, const Lineage& lineage) : loop_(loop), lineage_(lineage) {}

  /// Calls `answer` once: with the processes that have executed one of the programs since the last
  /// answer, or with none when this is called again.
  void await(std::set<Program> programs, Answer answer);
  /// Takes events that the lineage has followed.
  void take(std::span<const ProcessEvent> events);

  bool wants(const Program& program) const { return programs_.contains(program); }
  /// Whether one of them was executed lately, so that the next is to be expected.
  bool expects_more() const { return EventLoop::Clock::now() < last_ + kExpectedFor; }

  static constexpr std::chrono::seconds kExpectedFor{3};
  /// An exec that could not be told for so long is left to loadd's next list of jobs.
  static constexpr std::chrono::milliseconds kToldWithin{100};
  /// A process that has come home for its exec can leave when its deputy has gone.
  static constexpr std::chrono::milliseconds kDeputyCheck{2};

 private:
  void tell();

  EventLoop& loop_;
  const Lineage& lineage_;
  std::set<Program> programs_;
  std::map<pid_t, EventLoop::Clock::time_point> untold_;  // until when
  Answer answer_;
  EventLoop::Clock::time_point last_ = EventLoop::Clock::time_point::min();
  EventLoop::Hold again_;
};

}  // namespace drover
