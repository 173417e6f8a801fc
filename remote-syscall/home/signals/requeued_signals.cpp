#include "remote-syscall/home/signals/requeued_signals.h"

#include <algorithm>
#include <utility>

#include "common/process/injection/injection.h"
#include "common/process/threads/default_action.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/home/signals/returned_signals.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kRequeueInterval{20};

}  // namespace

// Only when it is in no call, or one that is stopped: one that waits for a disk, say, is not waited
// for. A process may send any signal with any siginfo to itself, a thread to itself:
// rt_sigqueueinfo(2).
Status RequeuedSignals::queue() {
  if (given_back_.empty() && !finds_room()) return {};
  DROVER_CHECK(thread_->stop());
  if (thread_->state() != HollowThread::State::kStopped) return {};
  std::vector<siginfo_t> all = std::exchange(without_room_, {});
  all.insert(all.end(), given_back_.begin(), given_back_.end());
  given_back_.clear();
  const bool is_leader = thread_->tid() == process_->memory->pid();
  std::vector<siginfo_t> to_process, to_thread;
  for (const siginfo_t& info : all) {
    DROVER_TRY(const bool superseded, is_superseded(info));
    if (superseded) continue;
    const bool own = !is_leader || is_for_thread(info, thread_->inner().pid);
    (own ? to_thread : to_process).push_back(info);
  }
  const bool alone = process_->threads->size() == 1;
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  ReturnedSignals signals(*thread_, *process_->memory, alone);
  DROVER_CHECK(signals.send(injection, to_process, to_thread));
  without_room_ = signals.rest();
  next_try_ = std::chrono::steady_clock::now() + kRequeueInterval;
  return injection.end();
}

bool RequeuedSignals::finds_room() const {
  return !without_room_.empty() && std::chrono::steady_clock::now() >= next_try_ &&
         has_room_for_signals(thread_->tid(), without_room_.size());
}

// They need no room to be told.
Status RequeuedSignals::tell_without_room(SignalMask mask, HomeSignals& signals) {
  std::vector<siginfo_t> blocked;
  for (const siginfo_t& info : std::exchange(without_room_, {})) {
    if (process_->has_handler(info.si_signo) && (mask & signal_bit(info.si_signo)) == 0) {
      DROVER_CHECK(signals.tell(info));
    } else {
      blocked.push_back(info);
    }
  }
  without_room_ = std::move(blocked);
  return {};
}

void RequeuedSignals::move_all_to(std::vector<siginfo_t>& infos) {
  for (auto* kept : {&without_room_, &given_back_}) {
    infos.insert(infos.end(), kept->begin(), kept->end());
    kept->clear();
  }
}

// A stop takes back a SIGCONT that waits, and a SIGCONT the stops: also one that we had taken when
// the other came.
Result<bool> RequeuedSignals::is_superseded(const siginfo_t& info) const {
  const int number = info.si_signo;
  const int last = process_->last_job_signal;
  if (number != SIGCONT && default_action(number) != DefaultAction::kStop) return false;
  DROVER_TRY(const SignalMask pending, pending_signals(thread_->tid()));
  if (number != SIGCONT) return last == SIGCONT || (pending & signal_bit(SIGCONT)) != 0;
  return last != SIGCONT || (pending & kStopSignals) != 0 ||
         std::ranges::any_of(*process_->threads, &HollowThread::in_group_stop);
}

}  // namespace drover
