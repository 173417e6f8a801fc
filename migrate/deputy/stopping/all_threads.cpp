#include "migrate/deputy/stopping/all_threads.h"

#include <algorithm>
#include <chrono>
#include <ctime>

#include "common/keepalive.h"
#include "common/process/threads/thread_list.h"
#include "common/process/tracing/tracer.h"
#include "migrate/deputy/stopping/clones.h"
#include "migrate/image/image.h"
#include "migrate/image/io_rings.h"
#include "migrate/process_status.h"

namespace drover {

// Until all are held they may make others.
Status freeze_all(std::list<LeavingThread>& threads, pid_t pid, const ForeignMemory& memory,
                  ForeignRange vdso, EarlierSleeps& sleeps) {
  const auto deadline = std::chrono::steady_clock::now() + kStopPatience;
  std::size_t held = 0;  // one that was taken over has only been told to stop
  std::vector<pid_t> of_rings;
  for (bool all_held = false; !all_held; held = threads.size()) {
    if (std::chrono::steady_clock::now() > deadline)
      return try_again("it is creating threads too quickly; try again");
    DROVER_TRY(const auto tids, threads_of(pid));
    if (tids.size() > kMaxThreads) return unmovable("it has too many threads");
    if (threads.empty()) DROVER_CHECK(check_shares_nothing(pid, CloneSearch::kFamily));
    of_rings.clear();
    for (const pid_t tid : tids) {
      if (std::ranges::find(threads, tid, &LeavingThread::tid) != threads.end()) continue;
      if (tid != pid && is_ring_thread(pid, tid)) {
        of_rings.push_back(tid);
        continue;
      }
      DROVER_TRY(const bool there, threads.emplace_back(pid, tid, memory, &sleeps).seize());
      if (!there) threads.pop_back();
    }
    // All have been told to stop: one does while another one is seen to.
    for (auto thread = std::next(threads.begin(), held); thread != threads.end();) {
      DROVER_TRY(const bool there, thread->freeze_outside(vdso));
      thread = there ? std::next(thread) : threads.erase(thread);
      keep_alive();
    }
    if (threads.empty() || threads.front().tid() != pid)
      return process_gone("the process has exited");
    // Not because the list shows no other: it ends at a thread that ends while it is read, and one
    // that has ended since may have made another one before.
    DROVER_TRY(const ProcessStatus status, read_process(pid));
    all_held = static_cast<std::size_t>(status.threads) == threads.size() + of_rings.size() &&
               std::ranges::all_of(of_rings, std::bind_front(is_ring_thread, pid));
  }
  // At each stop: no tracker of writes would see the end of a direct read that is under way.
  return of_rings.empty() ? Status{} : check_ring_threads_are_idle(pid);
}

// Each as soon as it has stopped: none waits for another one, nor does a signal that it gets.
Status let_go_all(std::list<LeavingThread>& threads) {
  constexpr timespec kPause{0, 10'000'000};
  // The main thread last: at its exit a leak check may trace the others (clones.h).
  if (threads.size() > 1 && !handles_outside_signals(threads.front().tid())) threads.reverse();
  Status outcome;
  for (const auto deadline = std::chrono::steady_clock::now() + kStopPatience;;) {
    bool all = true;
    for (LeavingThread& thread : threads) {
      const auto let_go = thread.let_go();
      if (!let_go) outcome = let_go.error();
      all = all && (!let_go || *let_go);
    }
    if (all || std::chrono::steady_clock::now() >= deadline) break;
    keep_alive();
    nanosleep(&kPause, nullptr);
  }
  threads.clear();
  return outcome;
}

}  // namespace drover
