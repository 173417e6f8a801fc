// Answers the calls of a rerun that wait: sleeps, poll(2), select(2) and epoll_wait(2). A
// descriptor is ready when the next required step on it may come, so a program may poll as often as
// it likes.
#pragma once

#include "migrate/guest/rerun/rerun_calls.h"

namespace drover {

class RerunWaits {
 public:
  /// All outlive this.
  RerunWaits(RerunCalls& calls, Obligations& obligations, SettledProcess& process,
             const RerunClock& clock)
      : calls_(calls), obligations_(obligations), process_(process), clock_(clock) {}

  MaybeAnswer answer(OpenCall& call);
  /// What a signal with a handler makes of any call that has no answer yet. `signal` is null for
  /// one of the program's own.
  RerunAnswer interrupt(const OpenCall& call, const RecordedStep* signal);

 private:
  MaybeAnswer epoll(OpenCall& call);
  RerunAnswer poll(OpenCall& call);
  RerunAnswer select(OpenCall& call);
  /// Which of the wanted events of poll(2) a descriptor has.
  short ready_events(int fd, short wanted, OpenCall& call);
  Result<bool> may_time_out(const OpenCall& call);
  Result<short> events_in_p(int fd, short wanted);
  void add_time_left(const OpenCall& call, RerunAnswer& answer) const;

  RerunCalls& calls_;
  Obligations& obligations_;
  SettledProcess& process_;
  const RerunClock& clock_;
  // The streams of the call at hand, and the events that it wants.
  std::vector<std::pair<const RecordedFile*, short>> watched_;
  std::map<const EpollInterest*, std::uint64_t> told_edges_;
};

}  // namespace drover
