#include "remote-syscall/home/timers/posix_cpu_timers.h"

#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "common/log.h"
#include "common/process/threads/thread_list.h"
#include "common/records.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/timers/timers_of_process.h"

namespace drover {
namespace {

/// A timer that is set to this reading of its clock expires at once.
constexpr std::uint64_t kLongAgo = 1;
/// Instead of a thread that a timer is for.
constexpr std::int32_t kNoSuchTimer = -1;
constexpr std::int32_t kEnded = -2;

/// Nothing for one that sends none (SIGEV_NONE).
SignalMask bit_of_timer(int signal) {
  return signal >= 1 && signal <= kSignalCount ? signal_bit(signal) : 0;
}

/// The ids of the timers whose signals wait for any of the threads, at least of those that send one
/// of `sent`. The queues are read only if that can tell something: the kernel walks one anew for
/// each entry (ptrace_peek_siginfo in kernel/ptrace.c), which takes a minute for a full one.
Result<std::set<int>> pending_timers(const std::list<HollowThread>& threads, SignalMask sent) {
  std::set<int> ids;
  SignalMask waiting = 0;
  for (const HollowThread& thread : threads) {
    if (sent == 0 || thread.state() == HollowThread::State::kGone) continue;
    DROVER_TRY(const SignalMask its, pending_signals(thread.tid()));
    waiting |= its;
  }
  if ((waiting & sent) == 0) return ids;
  const auto note = [&](const std::vector<siginfo_t>& signals) {
    for (const siginfo_t& info : signals) {
      if (info.si_code == SI_TIMER) ids.insert(info.si_timerid);
    }
  };
  for (const HollowThread& thread : threads) {
    if (thread.state() == HollowThread::State::kGone) continue;
    DROVER_TRY(const auto own, thread.thread().own_pending_signals());
    note(own);
  }
  DROVER_TRY(const auto shared, threads.front().thread().shared_pending_signals());
  note(shared);
  return ids;
}

}  // namespace

Status PosixCpuTimers::adopt(InjectedTimerCalls& p) {
  auto list = timers_of(clocks_.pid());
  // They stay P's, and know only of what that uses: no reason to lose the process.
  if (!list)
    log_warn("cannot list the timers of process {}: {}", clocks_.pid(), list.error().message());
  const std::vector<ListedTimer> listed = list ? *std::move(list) : std::vector<ListedTimer>();
  std::map<int, PosixTimer> known = std::exchange(timers_, {});
  for (const ListedTimer& one : listed) {
    const auto clock = own_cpu_clock(one.clock, clocks_.inner_pid(), 0);
    if (!clock || timers_.insert(known.extract(one.id)).inserted) continue;
    PosixTimer& timer =
        timers_[one.id] = {*clock, one.notify, one.signal, InnerIds::of(one.target).tid};
    // Of the thread that has made it, which is not said.
    constexpr int kPerThread = 4;
    if ((one.clock & kPerThread) != 0 && clock->thread == 0) timer.clock.thread = kNoSuchTimer;
  }
  // Each step for all timers, for to see which are pending takes a look at all threads.
  DROVER_TRY(const std::vector<Running> running, read_running(p));
  DROVER_TRY(const std::vector<Running> disarmed, disarm(p, running));
  DROVER_CHECK(take_over(p, disarmed));
  std::erase_if(timers_, [](const auto& one) { return one.second.clock.thread == kNoSuchTimer; });
  return {};
}

Result<std::set<int>> PosixCpuTimers::pending_ids() const {
  SignalMask sent = 0;
  for (const auto& [id, timer] : timers_) sent |= bit_of_timer(timer.signal);
  return pending_timers(threads_, sent);
}

/// Takes over those whose signals are pending, and gives the others.
Result<std::vector<PosixCpuTimers::Running>> PosixCpuTimers::read_running(InjectedTimerCalls& p) {
  DROVER_TRY(const std::set<int> pending, pending_ids());
  std::vector<Running> running;
  for (auto& [id, timer] : timers_) {
    if (pending.contains(id)) {
      DROVER_CHECK(take_over_pending(p, id, timer));
      continue;
    }
    timer.in_p = timer.to_rest = timer.taken_unseen = false;
    DROVER_TRY(const std::int64_t overrun, p.get_overrun(id));
    // Not by the call that disarms it: older kernels leave out an expiry there that is due.
    DROVER_TRY(const TimerSetting left, p.get_timer(id));
    running.push_back({id, static_cast<int>(overrun), left});
  }
  return running;
}

/// Gives those that P's kernel does not run any more. One whose thread has ended can be asked, but
/// not be set.
Result<std::vector<PosixCpuTimers::Running>> PosixCpuTimers::disarm(
    InjectedTimerCalls& p, const std::vector<Running>& running) {
  if (running.empty()) return running;
  // One may have expired by what P has used since it was read, and until it rests.
  DROVER_TRY(const std::set<int> pending, pending_ids());
  std::optional<ThreadsByRuntime> others;
  std::vector<Running> disarmed;
  for (const Running& one : running) {
    PosixTimer& timer = timers_.at(one.id);
    if (pending.contains(one.id)) {
      DROVER_CHECK(take_over_pending(p, one.id, timer));
      continue;
    }
    if (timer.clock.thread == kNoSuchTimer) {
      if (!others) others = other_threads();
      DROVER_TRY(timer.clock.thread, thread_of(p, one.id, *others));
    }
    const Status rests = p.set_timer(one.id, 0, {});
    if (!rests && rests.error().code != ESRCH) return rests.error();
    if (rests)
      disarmed.push_back(one);
    else
      timer.timer.disarm();
  }
  return disarmed;
}

// One whose thread is not known P keeps: of what that uses away it knows nothing, so it never
// expires too early.
Status PosixCpuTimers::take_over(InjectedTimerCalls& p, const std::vector<Running>& disarmed) {
  if (disarmed.empty()) return {};
  // Since 6.13 the kernel forgets the signal of a timer that was set meanwhile
  // (__posixtimer_deliver_signal), unless that expires again.
  DROVER_TRY(const std::set<int> expired, pending_ids());
  Now now(clocks_);
  for (const auto& [id, overrun, left] : disarmed) {
    PosixTimer& timer = timers_.at(id);
    if (timer.clock.thread == kNoSuchTimer) {
      DROVER_CHECK(expired.contains(id) ? p.set_timer(id, TIMER_ABSTIME, {kLongAgo, left.interval})
                                        : p.set_timer(id, 0, left));
      continue;
    }
    timer.timer.take_over(now.both(timer.clock), left, std::max(overrun, timer.timer.overrun()));
    if (!expired.contains(id)) continue;
    timer.timer.fired();
    DROVER_CHECK(p.set_timer(id, TIMER_ABSTIME, {kLongAgo, 0}));
  }
  return {};
}

// Whose it is cannot be found out without setting it.
Status PosixCpuTimers::take_over_pending(InjectedTimerCalls& p, int id, PosixTimer& timer) {
  if (timer.clock.thread == kNoSuchTimer) return {};
  DROVER_TRY(const TimerSetting left, p.get_timer(id));
  Now now(clocks_);
  timer.timer.take_over_pending(now.both(timer.clock), left);
  timer.in_p = true;
  timer.to_rest = timer.taken_unseen = false;
  timer.look_at = 0;
  timer.next_in_p = bounded_sum(now.home(timer.clock), left.value);
  return {};
}

/// All but the one that is asked, which stand still.
PosixCpuTimers::ThreadsByRuntime PosixCpuTimers::other_threads() const {
  ThreadsByRuntime others;
  for (const HollowThread& thread : threads_) {
    if (&thread == &threads_.front()) continue;
    if (const auto used = cpu_time_of_thread(clocks_.pid(), thread.tid()))
      others.emplace(used->runtime, thread.inner_tid());
  }
  return others;
}

// By what its clock shows: what is left until a moment far away.
Result<std::int32_t> PosixCpuTimers::thread_of(InjectedTimerCalls& p, int id,
                                               const ThreadsByRuntime& others) const {
  constexpr std::uint64_t kFarAway = 1ULL << 61;
  const auto used_by_asked = [this] {
    const auto used = cpu_time_of_thread(clocks_.pid(), clocks_.pid());
    return used ? used->runtime : 0;
  };
  const std::uint64_t before = used_by_asked();
  const Status set = p.set_timer(id, TIMER_ABSTIME, {kFarAway, 0});
  if (!set && set.error().code != ESRCH) return set.error();
  if (!set) return kEnded;
  DROVER_TRY(const TimerSetting left, p.get_timer(id));
  const std::uint64_t shown = kFarAway - left.value;
  if (const auto other = others.find(shown); other != others.end()) return other->second;
  return before <= shown && shown <= used_by_asked() ? clocks_.inner_pid() : kNoSuchTimer;
}

Status PosixCpuTimers::give_back(InjectedTimerCalls& p, Now& now) {
  DROVER_TRY(const std::set<int> pending, pending_ids());
  for (auto& [id, timer] : timers_) {
    DROVER_CHECK(give_back(p, now, id, timer, pending.contains(id)));
  }
  return {};
}

// One whose signal is pending, and that has an interval, the kernel sets anew when that is taken:
// it is to be found in the state in which it would be, expired for so long. But no clock of P's can
// show that it expired before P began.
Status PosixCpuTimers::give_back(InjectedTimerCalls& p, Now& now, int id, PosixTimer& timer,
                                 bool pending) {
  const std::uint64_t both = now.both(timer.clock);
  // P's kernel counts on.
  if (pending && timer.in_p && timer.timer.overdue(both) < timer.timer.interval()) return {};
  if (!pending && timer.timer.pending()) timer.timer.taken(both);
  const TimerSetting left = timer.timer.left(both, cpu_tick());
  Status set;
  if (pending && timer.timer.periodic()) {
    const std::uint64_t home = now.home(timer.clock);
    const std::uint64_t since = std::min(timer.timer.overdue(both), home);
    set = p.set_timer(id, TIMER_ABSTIME, {std::max(home - since, kLongAgo), left.interval});
  } else if (!pending && left.value != 0) {
    const std::uint64_t value = timer.timer.due(both) ? 1 : left.value;
    set = p.set_timer(id, 0, {value, left.interval});
  }
  return !set && set.error().code == ESRCH ? Status{} : set;
}

void PosixCpuTimers::after(const CallRequest& request, std::int32_t tid,
                           const std::optional<TimerSetting>& setting, std::int64_t& result,
                           std::span<std::byte> data) {
  if (request.number == SYS_timer_create) return after_create(request, tid, data);
  if (timers_.empty()) return;
  if (request.has(CallFlag::kTakesSignal)) return tell_overruns(request, data);
  if (request.number == SYS_timer_delete) timers_.erase(static_cast<int>(request.arguments[0]));
  PosixTimer* const timer = find(request.arguments[0]);
  if (!timer || !request.has(CallFlag::kUsesPosixTimer)) return;
  if (request.number == SYS_timer_getoverrun) {
    if (!timer->in_p) result = timer->timer.overrun();
    return;
  }
  const std::uint64_t clock = Now(clocks_).both(timer->clock);
  put_setting(request, data, timer->timer.left(clock, cpu_tick()));
  if (!setting) return;
  timer->in_p = timer->to_rest = timer->taken_unseen = false;
  timer->timer.set(clock, *setting, (request.arguments[1] & TIMER_ABSTIME) != 0);
}

void PosixCpuTimers::after_create(const CallRequest& request, std::int32_t tid, ByteView data) {
  const auto clock =
      own_cpu_clock(static_cast<clockid_t>(request.arguments[0]), clocks_.inner_pid(), tid);
  const auto id = record_at<std::int32_t>(data);
  if (!clock || !id) return;
  struct Event {
    std::uint64_t value;
    std::int32_t signal;
    std::int32_t notify;
    std::int32_t target;
  } event{0, SIGALRM, SIGEV_SIGNAL, 0};
  if (const auto place = request.target_of(Relocation::kArgument + 1))
    event = record_at<Event>(request.data, *place).value_or(event);
  timers_[*id] = {*clock, event.notify, event.signal, event.target};
}

PosixCpuTimers::PosixTimer* PosixCpuTimers::taken(int code, std::uint64_t id,
                                                  std::int64_t overruns_in_p) {
  PosixTimer* const timer = code == SI_TIMER ? find(id) : nullptr;
  if (!timer) return nullptr;
  if (std::exchange(timer->taken_unseen, false)) return timer;
  if (!timer->timer.pending()) return nullptr;
  Now now(clocks_);
  std::int64_t counted = 0;
  if (std::exchange(timer->in_p, false)) {
    // What P's kernel has counted, but for what is counted here.
    counted = overruns_in_p - timer->timer.periods(timer->next_in_p, now.home(timer->clock));
    timer->to_rest = timer->timer.periodic();
  }
  timer->timer.taken(now.both(timer->clock), counted);
  return timer;
}

void PosixCpuTimers::taken(siginfo_t& info) {
  const PosixTimer* const timer =
      taken(info.si_code, static_cast<std::uint64_t>(info.si_timerid), info.si_overrun);
  if (timer) info.si_overrun = timer->timer.overrun();
}

// A signal that a call of P's has taken, rt_sigtimedwait or a read of a signalfd: there are no
// others whose results look so.
void PosixCpuTimers::tell_overruns(const CallRequest& request, std::span<std::byte> data) {
  if (request.number == SYS_rt_sigtimedwait)
    return change_record<siginfo_t>(data, [this](siginfo_t& info) { taken(info); });
  const std::string link =
      "/proc/" + std::to_string(clocks_.pid()) + "/fd/" + std::to_string(request.arguments[0]);
  char target[64];
  const ssize_t n = readlink(link.c_str(), target, sizeof target);
  if (n <= 0 || std::string_view(target, static_cast<std::size_t>(n)) != "anon_inode:[signalfd]") {
    return;
  }
  for (; data.size() >= sizeof(signalfd_siginfo); data = data.subspan(sizeof(signalfd_siginfo))) {
    change_record<signalfd_siginfo>(data, [this](signalfd_siginfo& info) {
      const PosixTimer* const timer = taken(info.ssi_code, info.ssi_tid, info.ssi_overrun);
      if (timer) info.ssi_overrun = static_cast<std::uint32_t>(timer->timer.overrun());
    });
  }
}

void PosixCpuTimers::thread_ended(std::int32_t tid) {
  for (auto& [id, timer] : timers_) {
    if (timer.clock.thread == tid) timer.timer.disarm();
  }
}

// A signal that was pending may have been taken by a call of which we do not know: what expires
// from then on is another one. As long as there is any of that number, it is taken for ours.
Status PosixCpuTimers::notice_taken(const TimerSenders& senders, Now& now) {
  for (auto& [id, timer] : timers_) {
    const std::uint64_t clock = now.both(timer.clock);
    if (!timer.timer.pending() || clock < timer.look_at) continue;
    const bool to_thread = (timer.notify & SIGEV_THREAD_ID) != 0;
    const auto pending =
        pending_signals(to_thread ? clocks_.outer_id(timer.target) : clocks_.pid());
    timer.look_at = timer.timer.next(clock).value_or(CpuWatchMessage::kNever);
    const bool there = pending && (*pending & signal_bit(timer.signal)) != 0;
    if (there) continue;
    const bool counted_here = !timer.in_p;
    static_cast<void>(taken(SI_TIMER, static_cast<std::uint64_t>(id), 0));
    timer.taken_unseen = counted_here;
  }
  // P's kernel has set it anew when its signal was taken.
  for (auto& [id, timer] : timers_) {
    if (!timer.to_rest) continue;
    DROVER_TRY(const auto result,
               senders.call(senders.idle(), SYS_timer_settime, id, 0, encode_record(itimerspec{})));
    timer.to_rest = !result;
  }
  return {};
}

// P's own timer, set so that it has expired: its signal is as the program has ordered it.
Status PosixCpuTimers::fire(const TimerSenders& senders, Now& now) {
  for (auto& [id, timer] : timers_) {
    const std::uint64_t clock = now.both(timer.clock);
    if (timer.to_rest || !timer.timer.due(clock)) continue;
    const bool patient = timer.timer.overdue(clock) < TimerSenders::kPatience * cpu_tick();
    const bool to_thread = (timer.notify & SIGEV_THREAD_ID) != 0;
    const TimerSenders::Sender thread =
        to_thread ? senders.for_thread(timer.target) : senders.for_process(timer.signal, patient);
    // Before it is sent, for it may be taken at once.
    const CpuTimer before = timer.timer;
    timer.timer.fired();
    timer.taken_unseen = false;
    timer.look_at = timer.timer.next(clock).value_or(CpuWatchMessage::kNever);
    const itimerspec expired{{0, 0}, {0, kLongAgo}};
    DROVER_TRY(const auto result,
               senders.call(thread, SYS_timer_settime, id, TIMER_ABSTIME, encode_record(expired)));
    if (!result) {
      timer.timer = before;
    } else if (*result < 0) {
      timer.timer.disarm();  // of a thread that has ended
    }
  }
  return {};
}

std::vector<CpuWait> PosixCpuTimers::waits(Now& now) const {
  std::vector<CpuWait> all;
  for (const auto& [id, one] : timers_)
    all.push_back({one.clock, one.timer.next(now.both(one.clock))});
  return all;
}

PosixCpuTimers::PosixTimer* PosixCpuTimers::find(std::uint64_t id) {
  const auto found = timers_.find(static_cast<int>(id));
  return found == timers_.end() ? nullptr : &found->second;
}

}  // namespace drover
