// Signals that were taken from a thread of P and are to be pending in it again while the process
// stays away: the body could not take them any more, or the kernel is to decide what they do.
#pragma once

#include <chrono>
#include <csignal>
#include <vector>

#include "common/result.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/home/signals/signals.h"

namespace drover {

class RequeuedSignals {
 public:
  /// Both outlive this.
  RequeuedSignals(HollowThread& thread, const HomeProcess& process)
      : thread_(&thread), process_(&process) {}

  /// It is pending after the next `queue`. One for the process may be given only to the leading
  /// thread.
  void give_back(const siginfo_t& info) { given_back_.push_back(info); }
  /// Whether any waits for that.
  bool has_given_back() const { return !given_back_.empty(); }
  /// Stops the thread and makes them pending in it, as far as there is room.
  Status queue();

  /// Signals that found no room in P's queue. As soon as there is some, they wait there, first.
  const std::vector<siginfo_t>& without_room() const { return without_room_; }
  /// Whether there are such, and it is worth another `queue`.
  bool finds_room() const;
  /// Has those of them told that the program has a handler for and `mask` does not block.
  Status tell_without_room(SignalMask mask, HomeSignals& signals);

  /// Appends all that are not pending to `infos`, oldest first, and forgets them.
  void move_all_to(std::vector<siginfo_t>& infos);

 private:
  Result<bool> is_superseded(const siginfo_t& info) const;

  HollowThread* thread_;
  const HomeProcess* process_;
  std::vector<siginfo_t> given_back_;    // and not yet pending again
  std::vector<siginfo_t> without_room_;  // nor these, which are older: P's queue was full
  std::chrono::steady_clock::time_point next_try_;
};

}  // namespace drover
