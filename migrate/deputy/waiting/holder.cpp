#include "migrate/deputy/waiting/holder.h"

#include <atomic>
#include <condition_variable>
#include <map>
#include <mutex>
#include <set>
#include <system_error>
#include <thread>

#include "common/cgroup.h"
#include "common/local/messages.h"
#include "common/process/threads/thread_list.h"
#include "common/process/tracing/traced_thread.h"
#include "migrate/deputy/stopping/clones.h"
#include "migrate/deputy/waiting/held_thread.h"
#include "migrate/order.pb.h"
#include "migrate/process_holder.h"
#include "migrate/process_status.h"
#include "migrate/tracing_rights.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;

/// Between two looks for a thread's signals. Each look takes some CPU time, so there are fewer when
/// very many threads are held.
constexpr std::chrono::milliseconds kSignalPeriod{50}, kSignalPeriodPerThread{2};
/// For its handler, before a process is held again.
constexpr std::chrono::milliseconds kRunsAfterSignal{500};
constexpr std::size_t kMostHeldThreads = 4096;

/// What the threads that hold one process share with the main thread.
struct Hold {
  std::mutex mutex;
  std::condition_variable changed;
  bool is_released = false;
  Clock::time_point runs_until;
  std::set<pid_t> threads;
};

// A stop that meets a system call may need calls of ours in the process, as for a move. So whatever
// forbids those forbids this, and so does a seccomp filter, which is not read here.
bool may_be_stopped(const order::HoldProcesses::Process& named, const order::HoldProcesses& order) {
  const auto process = read_process(named.pid());
  return process && process->start_ticks == named.start_ticks() && process->seccomp == 0 &&
         objections_to_moving(*process, {order.root_allowed(), order.allowed_profiles()},
                              /*tracer_is_ours=*/false)
             .empty() &&
         !is_frozen(named.pid()) && check_shares_nothing(named.pid(), CloneSearch::kFamily);
}

class Holder {
 public:
  void follow(const order::HoldProcesses& order) {
    std::map<pid_t, std::shared_ptr<Hold>> named;
    for (const order::HoldProcesses::Process& process : order.processes()) {
      auto known = holds_.extract(process.pid());
      named[process.pid()] = known ? std::move(known.mapped()) : std::make_shared<Hold>();
    }
    for (const auto& [pid, hold] : std::exchange(holds_, std::move(named))) {
      const std::lock_guard lock(hold->mutex);
      hold->is_released = true;
      hold->changed.notify_all();
    }
    for (const order::HoldProcesses::Process& process : order.processes())
      if (process.is_running()) stop_busy_threads(process, order);
  }

  /// A thread that is being let go may have a call to be repaired.
  void await_all_released() const {
    const auto deadline = Clock::now() + 2 * kStopPatience;
    while (*held_threads_ > 0 && Clock::now() < deadline)
      std::this_thread::sleep_for(kSignalPeriod);
  }

 private:
  void stop_busy_threads(const order::HoldProcesses::Process& process,
                         const order::HoldProcesses& order) {
    const std::shared_ptr<Hold>& hold = holds_.at(process.pid());
    const auto tids = threads_of(process.pid());
    if (!tids || !may_be_stopped(process, order)) return;
    obtain_right_to_trace(process.pid());
    for (const pid_t tid : *tids) {
      if (const auto state = thread_state(tid);
          !state || *state != 'R' || *held_threads_ >= kMostHeldThreads)
        continue;
      const std::lock_guard lock(hold->mutex);
      if (Clock::now() < hold->runs_until || hold->threads.contains(tid)) continue;
      try {
        std::thread(keep, hold, process.pid(), tid, held_threads_).detach();
      } catch (const std::system_error&) {
        return;  // it runs on, and the next order tries again
      }
      hold->threads.insert(tid);
      ++*held_threads_;
    }
  }

  static void keep(const std::shared_ptr<Hold>& hold, pid_t pid, pid_t tid,
                   const std::shared_ptr<std::atomic<std::size_t>>& held_threads) {
    const bool was_signaled = hold_thread(pid, tid, [&] {
      const auto period = std::max(
          kSignalPeriod, kSignalPeriodPerThread * static_cast<std::int64_t>(held_threads->load()));
      std::unique_lock lock(hold->mutex);
      return hold->changed.wait_for(
          lock, period, [&] { return hold->is_released || Clock::now() < hold->runs_until; });
    });
    const std::lock_guard lock(hold->mutex);
    if (was_signaled) {
      hold->runs_until = Clock::now() + kRunsAfterSignal;
      hold->changed.notify_all();
    }
    hold->threads.erase(tid);
    --*held_threads;
  }

  std::map<pid_t, std::shared_ptr<Hold>> holds_;
  std::shared_ptr<std::atomic<std::size_t>> held_threads_ =
      std::make_shared<std::atomic<std::size_t>>(0);
};

}  // namespace

int serve_as_holder(LocalSocket migrated) {
  Holder holder;
  for (;;) {
    const auto packet = migrated.receive(kHolderLease, /*most_fds=*/0);
    if (!packet && packet.error().code == ETIMEDOUT) {
      holder.follow({});
      continue;
    }
    const auto order = packet && *packet
                           ? decode_message<order::HoldProcesses>((*packet)->data, "migrated")
                           : unreachable("migrated has gone");
    holder.follow(order ? *order : order::HoldProcesses());
    order::Holding answer;
    answer.set_is_alive(true);
    if (order && migrated.send(encode_message(answer), {}, kNoWait)) continue;
    holder.follow({});
    holder.await_all_released();
    return 0;
  }
}

}  // namespace drover
