// One thread of a process that waits for a place. To the program that is a busy machine.
//
// It is held by ptrace, so its parent sees no stop, and the kernel lets it go if its tracer dies
// (ptrace(2)). It is held only where it was computing, never in a system call, so nothing has to be
// repaired then.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>

namespace drover {

/// Holds the thread until `is_released`, which is to wait for a moment, says so; or until the
/// thread has a signal, or has been killed. Returns whether it was a signal. The thread is free
/// when the calling thread has ended.
bool hold_thread(pid_t pid, pid_t tid, const std::function<bool()>& is_released);

/// Waits until process-holder has let go of all threads of the process, or should have.
void await_release(pid_t pid);

}  // namespace drover
