// The actions of signals, as a process is to have them when it is at home again.
#pragma once

#include <array>

#include "common/process/injection/injection.h"
#include "migrate/image/image.h"

namespace drover {

/// Sets only those that differ. To set one that ignores its signal, as the default does SIGCHLD,
/// discards what waits of it, blocked or not (do_sigaction() in the kernel's kernel/signal.c); and
/// a timer whose signal is discarded sends no other. `room` is for all of them.
Status load_actions(Injection& injection, const ForeignMemory& memory, ForeignAddress room,
                    const std::array<KernelSigaction, kSignalCount>& wanted);

/// Each trap of ours has ended that SIGTRAP is ignored (force_sig_info_to_task(), there). To be
/// called after the last one, with the action that the program has for it.
Status ignore_traps_again(const TracedThread& thread, const ForeignMemory& memory,
                          ForeignAddress room, const KernelSigaction& wanted);

}  // namespace drover
