// The timers of timer_create(2) on CPU clocks, of a process that is away (cpu_timers.h).
#pragma once

#include <map>
#include <set>
#include <vector>

#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/timers/cpu_alarms.h"
#include "remote-syscall/home/timers/timer_calls.h"
#include "remote-syscall/home/timers/timer_senders.h"

namespace drover {

class PosixCpuTimers {
 public:
  using Now = HomeCpuClocks::Now;

  /// Both outlive this.
  PosixCpuTimers(const std::list<HollowThread>& threads, const HomeCpuClocks& clocks)
      : threads_(threads), clocks_(clocks) {}

  bool empty() const { return timers_.empty(); }
  bool has(std::uint64_t id) const { return timers_.contains(static_cast<int>(id)); }

  // As in HomeCpuTimers.
  Status adopt(InjectedTimerCalls& p);
  Status give_back(InjectedTimerCalls& p, Now& now);
  void after(const CallRequest& request, std::int32_t tid,
             const std::optional<TimerSetting>& setting, std::int64_t& result,
             std::span<std::byte> data);
  void taken(siginfo_t& info);
  void thread_ended(std::int32_t tid);

  /// Sees which of their signals are not pending any more.
  Status notice_taken(const TimerSenders& senders, Now& now);
  /// Has the signals sent that are due.
  Status fire(const TimerSenders& senders, Now& now);
  std::vector<CpuWait> waits(Now& now) const;

 private:
  struct PosixTimer {
    CpuClockId clock;
    int notify = 0;
    int signal = 0;
    std::int32_t target = 0;  // of SIGEV_THREAD_ID
    CpuTimer timer{notify == SIGEV_NONE};
    std::uint64_t look_at = 0;  // whether a signal that is pending still is
    // P's kernel has it still, for its signal was pending when the process left: it would be lost
    // if the timer was set anew. So it counts overruns, from there on only by what P uses.
    bool in_p = false;
    std::uint64_t next_in_p = 0;
    bool to_rest = false;  // once that has been taken
    // Its signal is not pending any more, and who has taken it may still be to be seen.
    bool taken_unseen = false;
  };

  /// A timer as P's kernel has had it.
  struct Running {
    int id = 0;
    int overrun = 0;
    TimerSetting left;
  };
  using ThreadsByRuntime = std::map<std::uint64_t, std::int32_t>;

  PosixTimer* find(std::uint64_t id);
  Result<std::set<int>> pending_ids() const;
  Result<std::vector<Running>> read_running(InjectedTimerCalls& p);
  Result<std::vector<Running>> disarm(InjectedTimerCalls& p, const std::vector<Running>& running);
  Status take_over(InjectedTimerCalls& p, const std::vector<Running>& disarmed);
  Status take_over_pending(InjectedTimerCalls& p, int id, PosixTimer& timer);
  ThreadsByRuntime other_threads() const;
  Result<std::int32_t> thread_of(InjectedTimerCalls& p, int id,
                                 const ThreadsByRuntime& others) const;
  static Status give_back(InjectedTimerCalls& p, Now& now, int id, PosixTimer& timer, bool pending);
  void after_create(const CallRequest& request, std::int32_t tid, ByteView data);
  void tell_overruns(const CallRequest& request, std::span<std::byte> data);
  /// The timer whose signal this is, if it is not known yet who has taken that; now it is.
  PosixTimer* taken(int code, std::uint64_t id, std::int64_t overruns_in_p);

  const std::list<HollowThread>& threads_;
  const HomeCpuClocks& clocks_;
  std::map<int, PosixTimer> timers_;
};

}  // namespace drover
