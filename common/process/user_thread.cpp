#include "common/process/user_thread.h"

#include <linux/capability.h>
#include <semaphore.h>
#include <sys/fsuid.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <ctime>
#include <mutex>
#include <thread>

#include "common/keepalive.h"

namespace drover::user_thread {
namespace {

std::mutex turn;  // of those who have work
sem_t work_given, work_done;
const std::function<void()>* next_work = nullptr;
// As an atomic, it also shows ThreadSanitizer that the work precedes the end of the wait. That of
// gcc 12 does not know sem_clockwait(3).
std::atomic<int> errno_of_work = 0;
std::thread::id worker;
std::atomic<bool> has_progressed = false, may_wait_long = false;
thread_local bool waits = false;

[[noreturn]] void serve() {
  const Keepalive progress([] { has_progressed = true; });
  for (;;) {
    if (sem_wait(&work_given) != 0) continue;
    (*next_work)();
    errno_of_work = errno;
    sem_post(&work_done);
  }
}

Status drop_right_to_change_ids() {
  constexpr std::uint32_t kDropped = CAP_TO_MASK(CAP_SETUID) | CAP_TO_MASK(CAP_SETGID);
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  __user_cap_data_struct data[2] = {};
  if (syscall(SYS_capget, &header, data) != 0) return errno_error("capget");
  data[0].effective = data[0].inheritable = data[0].permitted &= ~kDropped;
  return syscall(SYS_capset, &header, data) == 0 ? Status{} : errno_error("capset");
}

}  // namespace

Status start(const std::vector<id_t>& ids) {
  if (ids.size() < 2) return drop_right_to_change_ids();
  sem_init(&work_given, 0, 0);
  sem_init(&work_done, 0, 0);
  std::thread thread(serve);
  worker = thread.get_id();
  thread.detach();
  DROVER_CHECK(call(true, [&] {
    // The C library's setgroups(2) would change all threads.
    syscall(SYS_setgroups, ids.size() - 2, ids.data() + 2);
    setfsgid(ids[1]);
    setfsuid(ids[0]);
    return drop_right_to_change_ids();
  }));
  return drop_right_to_change_ids();
}

void run(const std::function<void()>& work) {
  if (worker == std::thread::id() || worker == std::this_thread::get_id() || waits) return work();
  const std::lock_guard lock(turn);
  next_work = &work;
  sem_post(&work_given);
  waits = true;
  for (;;) {
    timespec deadline{};
    clock_gettime(CLOCK_MONOTONIC, &deadline);
    ++deadline.tv_sec;
    if (sem_clockwait(&work_done, CLOCK_MONOTONIC, &deadline) == 0) break;
    if (has_progressed.exchange(false) || may_wait_long) keep_alive();
  }
  waits = false;
  errno = errno_of_work;
}

void allow_long_waits(bool are_allowed) { may_wait_long = are_allowed; }

bool is_awaited() { return waits; }

}  // namespace drover::user_thread
