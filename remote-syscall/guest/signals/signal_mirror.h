// Keeps a thread's signal mask and the program's signal actions the same in P as in the body.
#pragma once

#include <cstdint>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/cpu/cpu_watch.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// Offset of the mask in the struct ucontext of a signal frame: after its head and struct
/// sigcontext.
inline constexpr std::uint64_t kMaskInUcontext = 40 + 256;

/// The `on_` functions are called before the body's kernel executes the call, and leave invalid
/// arguments to it. A call that unblocks signals puts the thread into kInMaskChange: it may not go
/// on until home has answered.
class SignalMirror {
 public:
  /// All outlive this.
  SignalMirror(Body& body, BodyThread& thread, RunState& state, ThreadChannel& home, CpuWatch& cpu)
      : body_(body), thread_(thread), state_(state), home_(home), cpu_(cpu) {}

  Status on_sigprocmask(const CallArguments& arguments);
  /// False if the thread gets no CPU here, so that its signal frame cannot be found, or if only
  /// home can load that.
  Result<bool> on_sigreturn();
  Status on_sigaction(const CallArguments& arguments);
  /// The thread is about to run the handler of this signal. `is_own`: the program has sent it here
  /// (own_signals.h) or caused it, and none of home's waits for the thread. Then home is not told
  /// of the handler's mask before `tell_untold`, and of nothing if the handler returns first.
  Status enter_handler(int signal, bool is_own);
  /// To be called before a signal of home's is counted, which is void if that mask blocks it.
  Status tell_untold();

  /// The signals that stay pending at home, not in the body.
  SignalMask program_blocks() const { return thread_.declared_mask & ~thread_.blocked_by_handlers; }
  /// Whether home has sent this before it had heard that the signal is blocked, and has taken it
  /// back since (MaskMessage).
  bool is_void(const SignalMessage& message) const;

 private:
  Status tell_as_recorded();
  Status declare_mask(SignalMask mask, SignalMask kept = 0);

  Body& body_;
  BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  CpuWatch& cpu_;
  SignalMask blocked_before_ = 0;  // by the program, before the last change of the mask
};

}  // namespace drover
