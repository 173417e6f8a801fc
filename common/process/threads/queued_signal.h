// Signals with all that is known of them.
#pragma once

#include <csignal>

#include "common/process/injection/injection.h"

namespace drover {

/// What a signal's action is beside a handler, as the kernel's table has it.
constexpr std::uint64_t kSigDfl = 0;
constexpr std::uint64_t kSigIgn = 1;
constexpr int kFirstRealtime = 32;
constexpr SignalMask kStopSignals =
    signal_bit(SIGSTOP) | signal_bit(SIGTSTP) | signal_bit(SIGTTIN) | signal_bit(SIGTTOU);

/// Whether the signal was sent to one thread, which alone may ever get it, as far as can be told
/// from it: the kernel does not say. What a process queues to itself (SI_QUEUE) is taken for sent
/// by pthread_sigqueue(3), not by sigqueue(3).
inline bool is_for_thread(const siginfo_t& info, pid_t process) {
  return info.si_code == SI_TKILL || (info.si_code == SI_QUEUE && info.si_pid == process);
}

/// Whether the kernel keeps no second one while this one is pending: a standard signal, and what a
/// timer sends, which counts its overruns instead (timer_create(2)).
inline bool is_pending_once(const siginfo_t& info) {
  return info.si_signo < kFirstRealtime || info.si_code == SI_TIMER;
}

/// Whether one timer has sent both (timer_create(2)).
inline bool are_of_one_timer(const siginfo_t& a, const siginfo_t& b) {
  return a.si_code == SI_TIMER && b.si_code == SI_TIMER && a.si_signo == b.si_signo &&
         a.si_timerid == b.si_timerid;
}

/// A timer's signal that waits tells of another expiry of the timer, too, and of its overruns.
void add_expiry(siginfo_t& waiting, const siginfo_t& other);

}  // namespace drover
