#include "remote-syscall/guest/signals/signal_queue.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <string>
#include <utility>

#include "common/process/threads/queued_signal.h"

namespace drover {

Status SignalQueue::receive(const SignalMessage& message) {
  own_ = 0;
  home_.count_signal();
  DROVER_CHECK(acknowledge());
  if (mirror_.is_void(message)) return {};
  const siginfo_t& info = message.info;
  if (merge_with_waiting(info)) return {};
  DROVER_CHECK(notice_flood());
  if (state_.keeps_signals()) {
    arrived_.push_back(info);
    return {};
  }
  return queue(info);
}

Status SignalQueue::queue_arrived() {
  while (!arrived_.empty()) {
    const siginfo_t info = arrived_.front();
    arrived_.pop_front();
    DROVER_CHECK(queue(info));
  }
  return {};
}

Result<SignalQueue::Interruption> SignalQueue::queue_interrupting(
    std::optional<SignalMask> wait_mask) {
  DROVER_TRY(const SignalMask mask, blocked_signals(thread_.tid));
  Interruption interruption;
  while (!arrived_.empty()) {
    const siginfo_t info = arrived_.front();
    arrived_.pop_front();
    const bool blocked = (mask & signal_bit(info.si_signo)) != 0;
    const bool open_in_wait = wait_mask && (*wait_mask & signal_bit(info.si_signo)) == 0;
    if (blocked && open_in_wait && !interruption.under_wait_mask) {
      interruption.under_wait_mask = info;
      continue;
    }
    DROVER_CHECK(queue(info));
    interruption.delivered = interruption.delivered || !blocked;
  }
  return interruption;
}

Status SignalQueue::queue(const siginfo_t& info) {
  const int signal = info.si_signo;
  if ((mirror_.program_blocks() & signal_bit(signal)) != 0 && !state_.frozen()) {
    // Blocked in the meantime: it belongs to the pending ones, and those are home's. What a running
    // handler blocks waits for its end here, in the order in which it came.
    return home_.return_signal(info);
  }
  auto& waiting = queued_[signal];
  if (signal < kFirstRealtime && !waiting.empty()) return {};  // pending already
  waiting.push_back(info);
  if (syscall(SYS_tgkill, body_.pid, thread_.tid, signal) != 0 && errno != ESRCH) {
    return errno_error("send signal " + std::to_string(signal) + " to the remote process");
  }
  return {};
}

Status SignalQueue::queue_own(const siginfo_t& info) {
  if (queued_[info.si_signo].empty()) own_ |= signal_bit(info.si_signo);
  return queue(info);
}

bool SignalQueue::is_own_and_alone(int signal) {
  const bool is_own = (own_ & signal_bit(signal)) != 0;
  own_ &= ~signal_bit(signal);
  return is_own && arrived_.empty() && std::ranges::all_of(queued_, [&](const auto& entry) {
           return entry.first == signal || entry.second.empty();
         });
}

Result<bool> SignalQueue::has_deliverable() {
  DROVER_CHECK(forget_vanished());
  if (queued_.empty()) return false;
  SignalMask waiting = 0;
  for (const auto& [signal, infos] : queued_) waiting |= signal_bit(signal);
  DROVER_TRY(const SignalMask mask, blocked_signals(thread_.tid));
  return (waiting & ~mask) != 0;
}

std::optional<siginfo_t> SignalQueue::take_queued(int signal) {
  auto& waiting = queued_[signal];
  if (waiting.empty()) return std::nullopt;
  const siginfo_t info = waiting.front();
  waiting.pop_front();
  return info;
}

Status SignalQueue::forget_vanished() {
  std::erase_if(queued_, [](const auto& entry) { return entry.second.empty(); });
  if (queued_.empty()) return {};
  DROVER_TRY(const SignalMask pending, pending_signals(thread_.tid));
  if (body_.is_freezable && !state_.frozen()) {
    // It may have left its call for one, which is no longer pending in the stop for its delivery.
    DROVER_TRY(const char doing, thread_state(thread_.tid));
    if (doing == 't') return {};
  }
  std::erase_if(queued_,
                [&](const auto& entry) { return (pending & signal_bit(entry.first)) == 0; });
  return {};
}

std::vector<siginfo_t> SignalQueue::undelivered() const {
  std::vector<siginfo_t> all;
  for (const auto& [signal, infos] : queued_) all.insert(all.end(), infos.begin(), infos.end());
  all.insert(all.end(), arrived_.begin(), arrived_.end());
  return all;
}

// Home keeps what it has told until it hears that. A call says so, and most handlers do; but not
// those that block nothing, in a program that makes no calls.
Status SignalQueue::acknowledge() {
  constexpr std::uint32_t kMostUnacknowledged = 256;
  const bool can_wait =
      home_.unacknowledged_signals() < kMostUnacknowledged || state_.keeps_signals();
  return can_wait ? Status{} : home_.send_mask(false);
}

// At home it would not have been queued a second time. Home tells of it whenever P has taken one,
// which a fast timer or sender makes happen more often than the body can be interrupted.
bool SignalQueue::merge_with_waiting(const siginfo_t& info) {
  if (!is_pending_once(info)) return false;
  const auto is_same = [&](const siginfo_t& other) {
    if (info.si_signo < kFirstRealtime) return other.si_signo == info.si_signo;
    return are_of_one_timer(other, info);
  };
  auto same = std::ranges::find_if(arrived_, is_same);
  if (same == arrived_.end()) {
    auto& waiting = queued_[info.si_signo];
    same = std::ranges::find_if(waiting, is_same);
    if (same == waiting.end()) return false;
  }
  if (info.si_code == SI_TIMER && same->si_code == SI_TIMER) add_expiry(*same, info);
  return true;
}

// Realtime signals are queued without end: a handler that takes its time, or the way to home, may
// be too slow for them. At home the sender finds the queue full, as it should. A backlog that
// hardly grows starves the program all the same.
Status SignalQueue::notice_flood() {
  constexpr std::size_t kFlood = 1000, kBacklog = 16;
  constexpr std::chrono::milliseconds kLongestBacklog{500};
  std::size_t waiting = arrived_.size();
  for (const auto& [signal, infos] : queued_) waiting += infos.size();
  const auto now = std::chrono::steady_clock::now();
  if (waiting < kBacklog || state_.frozen()) without_backlog_at_ = now;
  const bool starves = waiting >= kFlood || now - without_backlog_at_ > kLongestBacklog;
  if (!starves || std::exchange(flooded_, true)) return {};
  return home_.send_need_home(NeedHome::kSignals);
}

}  // namespace drover
