// A program inherits ignored, blocked and pending signals from whatever has started it (execve(2)).
// With SIGCHLD ignored, it learns of no child's end (wait(2), "Notes").
#pragma once

#include <csignal>

#include "common/signal_set.h"

namespace drover {

/// Gives every signal its default action, and blocks only `awaited`. Other pending signals are
/// discarded. To be called before any thread is started.
inline void reset_inherited_signals(const sigset_t& awaited) {
  change_signal_mask(SIG_BLOCK, awaited);
  for (int signal = 1; signal < NSIG; ++signal) {
    struct sigaction now {};
    if (::sigaction(signal, nullptr, &now) != 0) continue;
    // A handler is not inherited: it is a sanitizer's.
    if (now.sa_handler != SIG_DFL && now.sa_handler != SIG_IGN) continue;
    if (::sigismember(&awaited, signal) == 0) ::signal(signal, SIG_IGN);
    ::signal(signal, SIG_DFL);
  }
  change_signal_mask(SIG_SETMASK, awaited);
}

}  // namespace drover
