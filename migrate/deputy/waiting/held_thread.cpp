#include "migrate/deputy/waiting/held_thread.h"

#include <thread>

#include "common/keepalive.h"
#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"
#include "migrate/deputy/stopping/leaving_thread.h"
#include "migrate/process_holder.h"

namespace drover {
namespace {

// A traced thread is also sent the signals that it ignores, such as SIGWINCH.
bool has_signal(pid_t tid) {
  const auto status = ProcStatus::read(tid);
  if (!status) return true;
  const auto mask = [&](const char* name) { return status->hexadecimal(name).value_or(0); };
  const SignalMask pending = (mask("SigPnd") | mask("ShdPnd")) & ~mask("SigBlk");
  if (pending == 0) return false;
  const auto interrupting = interrupting_signals(tid, pending);
  return !interrupting || *interrupting != 0;
}

}  // namespace

bool hold_thread(pid_t pid, pid_t tid, const std::function<bool()>& is_released) {
  ForeignMemory memory(pid, {});
  LeavingThread thread(pid, tid, memory);
  if (const auto seized = thread.seize(); !seized || !*seized) return false;
  bool was_computing = false, was_signaled = false;
  const Status inspected = thread.inspect_stopped([&](const Stop& stop) -> Status {
    // Only now, since it may have been in an execve.
    DROVER_TRY(memory, memory_through_thread(pid, tid));
    DROVER_TRY(const Registers registers, thread.thread().registers());
    was_signaled = stop.kind != Stop::Kind::kInterrupt;
    was_computing = !was_signaled && static_cast<std::int64_t>(registers.orig_rax) < 0;
    return {};
  });
  if (!inspected) return false;
  while (was_computing && !was_signaled && !is_released()) {
    const auto is_there = thread.is_there();
    if (!is_there || !*is_there) return false;
    was_signaled = has_signal(tid);
  }
  static_cast<void>(thread.let_go());  // if that fails, the end of its tracer does it
  return was_signaled;
}

void await_release(pid_t pid) {
  const auto is_held = [](pid_t tid) {
    const auto status = ProcStatus::read(tid);
    return status &&
           is_process_holder(static_cast<pid_t>(status->decimal("TracerPid").value_or(0)));
  };
  const auto deadline = std::chrono::steady_clock::now() + 2 * kHolderLease;
  const auto tids = threads_of(pid);
  if (!tids) return;
  for (const pid_t tid : *tids)
    while (is_held(tid) && std::chrono::steady_clock::now() < deadline) {
      keep_alive();
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
}

}  // namespace drover
