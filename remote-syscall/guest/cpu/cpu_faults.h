// Faults that a thread of a body has only because this node's CPU is not that of its home. The
// program sees none of them.
#pragma once

#include <csignal>

#include "remote-syscall/guest/body/body.h"

namespace drover {

enum class CpuFault {
  kNone,          ///< the signal is the program's
  kEmulated,      ///< the thread is behind the instruction
  kInstruction,   ///< one that this CPU lacks: it has to be executed at home
  kRepeatAtHome,  ///< there it may or may not fault
};

/// Of a thread that is stopped by this signal. Emulates CPUID, and XSAVEC as the C library's lazy
/// binding has it.
Result<CpuFault> take_cpu_fault(const HomeCpu& home, const ForeignMemory& memory,
                                const TracedThread& thread, const siginfo_t& info);

/// The kernel delivers a fault that is blocked or ignored nevertheless: it unblocks the signal, and
/// resets its action (force_sig_info_to_task in its kernel/signal.c). This puts both back.
Status undo_forced_signal(const Body& body, const BodyThread& thread, int signal);

/// Whether that may happen to another thread at any moment, so that the program's handler is not
/// there when `thread` takes this fault.
bool may_lose_handler(const Body& body, const BodyThread& thread, const siginfo_t& info);

/// Whether the signal frame at a thread's stack pointer still has its registers in home's format,
/// of which this kernel would silently load only a part. A move does not find the frames of
/// handlers that have switched stacks (migrate/guest/code/saved_states.h).
bool is_frame_of_home(const Body& body, ForeignAddress stack_pointer);

}  // namespace drover
