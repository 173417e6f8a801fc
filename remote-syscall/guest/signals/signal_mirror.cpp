#include "remote-syscall/guest/signals/signal_mirror.h"

#include <csignal>
#include <cstddef>

#include "common/process/interrupted/sleeping_call.h"
#include "remote-syscall/guest/body/body_journal.h"
#include "remote-syscall/guest/cpu/cpu_faults.h"

namespace drover {
namespace {

constexpr SignalMask kUnblockable = signal_bit(SIGKILL) | signal_bit(SIGSTOP);

}  // namespace

Status SignalMirror::on_sigprocmask(const CallArguments& a) {
  if (a[1] == 0 || a[3] != sizeof(SignalMask)) return {};
  const auto set = body_.memory.read_record<SignalMask>(ForeignAddress(a[1]));
  if (!set) return {};  // the kernel says EFAULT
  DROVER_TRY(const SignalMask old, blocked_signals(thread_.tid));
  switch (static_cast<int>(a[0])) {
    case SIG_BLOCK:
      return declare_mask(old | *set);
    case SIG_UNBLOCK:
      return declare_mask(old & ~*set);
    case SIG_SETMASK:
      return declare_mask(*set);
    default:
      return {};
  }
}

// The mask that rt_sigreturn restores stands in the frame at the stack pointer.
Result<bool> SignalMirror::on_sigreturn() {
  DROVER_TRY(const auto stack, stack_once_asleep(thread_.tid, kStopPatience));
  if (!stack || is_frame_of_home(body_, *stack)) return false;
  const auto mask = body_.memory.read_record<SignalMask>(*stack + kMaskInUcontext);
  if (mask) DROVER_CHECK(declare_mask(*mask));
  return true;
}

Status SignalMirror::on_sigaction(const CallArguments& a) {
  const auto signal = static_cast<std::int32_t>(a[0]);
  if (a[1] == 0 || a[3] != sizeof(SignalMask) || signal < 1 || signal > kSignalCount ||
      signal == SIGKILL || signal == SIGSTOP) {
    return {};
  }
  const auto action = body_.memory.read_record<KernelSigaction>(ForeignAddress(a[1]));
  if (!action) return {};
  body_.actions[static_cast<std::size_t>(signal - 1)] = *action;
  DROVER_CHECK(tell_untold());
  return home_.send_action(signal, *action);
}

// What a handler blocks while it runs stays pending in P from now on.
Status SignalMirror::enter_handler(int signal, bool is_own) {
  KernelSigaction& action = body_.actions[static_cast<std::size_t>(signal - 1)];
  const SignalMask own = (action.flags & SA_NODEFER) != 0 ? 0 : signal_bit(signal);
  const SignalMask kept = action.mask | own;
  if (is_own && (action.flags & SA_RESETHAND) == 0) {
    // That a fault's mask is told makes a replay fail, so it is not for a mere wait for a CPU.
    const std::chrono::seconds grace(signal == SIGSEGV ? 1 : 0);
    const UntoldMask untold{thread_.declared_mask, std::chrono::steady_clock::now() + grace};
    thread_.declared_mask |= kept & ~kUnblockable;
    if (thread_.declared_mask != untold.in_p) body_.untold_masks.emplace(thread_.home_tid, untold);
    return tell_as_recorded();
  }
  DROVER_CHECK(declare_mask(thread_.declared_mask | kept, kept));
  if ((action.flags & SA_RESETHAND) == 0) return {};
  action = {};
  return home_.send_action(signal, action);
}

Status SignalMirror::tell_untold() {
  const auto untold = body_.untold_masks.extract(thread_.home_tid);
  if (!untold) return {};
  if (body_.journal != nullptr) body_.journal->note_brief_mask(thread_, untold.mapped().in_p);
  return home_.send_mask(false);
}

Status SignalMirror::tell_as_recorded() {
  return body_.journal != nullptr && body_.journal->tells_brief_mask(thread_) ? tell_untold()
                                                                              : Status{};
}

bool SignalMirror::is_void(const SignalMessage& message) const {
  const SignalMask blocked =
      program_blocks() | (state_.is(RunState::kInMaskChange) ? blocked_before_ : 0);
  return message.although_blocked == 0 && (blocked & signal_bit(message.info.si_signo)) != 0;
}

/// `kept`: what is blocked from now on by a handler.
Status SignalMirror::declare_mask(SignalMask mask, SignalMask kept) {
  mask &= ~kUnblockable;
  // P has never blocked more than this, so nothing is pending there that it lets through.
  const auto untold = body_.untold_masks.find(thread_.home_tid);
  if (untold != body_.untold_masks.end() && (untold->second.in_p & ~mask) == 0 && kept == 0) {
    if (mask == untold->second.in_p) body_.untold_masks.erase(untold);
    thread_.declared_mask = mask;
    return tell_as_recorded();
  }
  DROVER_CHECK(tell_untold());
  if (mask == thread_.declared_mask) return {};
  // What becomes unblocked may be pending at home, and is to be delivered before the call that
  // unblocks it returns.
  const bool unblocks = (thread_.declared_mask & ~mask) != 0;
  if (unblocks) state_.enter(RunState::kInMaskChange);
  blocked_before_ = program_blocks();
  thread_.blocked_by_handlers |= kept & ~thread_.declared_mask;
  thread_.blocked_by_handlers &= mask;
  thread_.declared_mask = mask;
  if (unblocks) DROVER_CHECK(cpu_.before_unblocking(thread_.home_tid));
  return home_.send_mask(unblocks);
}

}  // namespace drover
