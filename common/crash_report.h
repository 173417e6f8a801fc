// What a program says when it crashes: its build, the signal and a backtrace, on stderr.
//
// The report has only the names of loaded files and offsets in their code. It has no register, no
// faulting address and no text of an exception, since those may hold a job's data or a key.
// docs/operations.md says how to turn it into lines of source.
#pragma once

#include <csignal>

namespace drover {

/// To be called before threads are started. It leaves signals alone that are ignored or have a
/// handler, as a sanitizer's. A signal from another process is no crash, and ends the program
/// without a report. Only the calling thread can report an overflow of its stack. A seccomp filter
/// has to allow write(2), futex(2) and getpid(2) for it.
void report_crashes();

/// All signals but those of faults. The kernel runs no handler for a fault whose signal is blocked
/// (force_sig_info_to_task() in kernel/signal.c).
sigset_t all_signals_but_faults();

/// Has the calling thread and its later threads take no signal from another process: those of
/// faults are dropped, and all others blocked. After report_crashes().
void block_outside_signals();

}  // namespace drover
