// What timer_getoverrun(2) tells a program that is away.
#pragma once

#include <csignal>
#include <cstdint>
#include <map>
#include <utility>

#include "remote-syscall/table/marshal.h"

namespace drover {

/// By the timers' ids.
using Overruns = std::map<std::int32_t, std::int32_t>;

/// The call tells of the timer's signal that the program has got last. Home knows only which one it
/// has taken from P last, and that may be the next one, which the program does not know of yet.
class TimerOverruns {
 public:
  TimerOverruns() = default;
  /// Goes on where the body was before.
  explicit TimerOverruns(Overruns known) : overruns_(std::move(known)) {}

  const Overruns& known() const { return overruns_; }

  /// The program gets this signal now, by a handler.
  void delivered(const siginfo_t& info);
  /// The result of a call of the program's to which home has replied this: its own, but for
  /// timer_getoverrun(2) of a timer whose last signal a handler got here.
  std::int64_t result_of(const CallRequest& request, const CallReply& reply);

 private:
  Overruns overruns_;
};

}  // namespace drover
