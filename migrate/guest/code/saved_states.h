// Extended state (common/process/threads/extended_state.h) that lies on a thread's stack, to be
// loaded again: that of the code which a signal handler has interrupted, and what the C library has
// saved while it looks up a function. Another CPU would load it wrongly, or not at all.
//
// Nothing says where it is, so it is known by its looks, and some that is found is long dead and
// partly written over. Therefore only a word that it was known by is changed on the stack: a signal
// frame is given the address of a translated copy, in a small mapping that the process keeps. The
// frame is that of the kernel's arch/x86/include/uapi/asm/sigcontext.h.
#pragma once

#include "common/process/injection/injection.h"
#include "common/process/threads/extended_state.h"

namespace drover {

/// So much of a stack is looked at, above the stack pointer.
inline constexpr std::size_t kDeepestHandler = 1 << 20;

/// Translates what a stopped thread with this stack pointer has saved. `injection` is of any thread
/// of its process. To do it twice is no harm, and the way back needs no more memory. Refuses a
/// frame with something in registers for which `to` has no place; toward home, which a process must
/// be able to reach, only in those of AVX-512 or later ones.
Status translate_saved_states(Injection& injection, const ForeignMemory& memory,
                              ForeignAddress stack_pointer, const StateFormat& from,
                              const StateFormat& to, Toward toward);

}  // namespace drover
