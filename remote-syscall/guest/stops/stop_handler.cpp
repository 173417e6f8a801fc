#include "remote-syscall/guest/stops/stop_handler.h"

#include <cstddef>
#include <cstdint>
#include <optional>

#include "common/process/threads/default_action.h"
#include "common/process/threads/queued_signal.h"

namespace drover {
namespace {

/// A positive code says that the kernel has sent it (sigaction(2)), but so it does for SysRq.
bool is_own_fault(const siginfo_t& info) {
  constexpr SignalMask kFaults = signal_bit(SIGSEGV) | signal_bit(SIGBUS) | signal_bit(SIGILL) |
                                 signal_bit(SIGTRAP) | signal_bit(SIGFPE) | signal_bit(SIGSYS);
  return info.si_code > 0 && (kFaults & signal_bit(info.si_signo)) != 0;
}

/// Also one that SignalQueue has forgotten, because the thread had taken it and was not stopped
/// yet. Other senders have no uid in the body (user_namespaces(7), "Unmapped user and group IDs").
bool is_from_supervisor(const Body& body, const siginfo_t& info) {
  constexpr uid_t kOverflowUid = 65534;
  return info.si_code == SI_TKILL && (info.si_uid != kOverflowUid || body.home_uid == kOverflowUid);
}

}  // namespace

bool asks_to_leave(SignalMask signals) {
  constexpr SignalMask kHarmless =
      signal_bit(SIGCHLD) | signal_bit(SIGCONT) | signal_bit(SIGURG) | signal_bit(SIGWINCH);
  return (signals & ~kHarmless) != 0;
}

Status StopHandler::on_stop(const Stop& stop) {
  if (stop.gone()) return on_exit(stop);
  if (stop.kind == Stop::Kind::kSyscall && untimed_.is_under_way()) return on_end_of_wait();
  // A signal from this node can take a freezable body out of its exit, which home knows of.
  const bool is_ending = state_.leaving() || state_.exiting();
  if (stop.kind == Stop::Kind::kSignal && !is_ending) return on_signal_stop(stop.signal);
  return thread_.thread.resume();
}

Status StopHandler::deliver_blocked(const siginfo_t& info) {
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(const SignalMask mask, thread.signal_mask());
  DROVER_CHECK(signals_.queue(info));
  DROVER_CHECK(thread.set_signal_mask(mask & ~signal_bit(info.si_signo)));
  DROVER_CHECK(thread.resume());
  state_.enter(RunState::kRunning);
  DROVER_TRY(Stop delivery, thread.wait_for_stop());
  // A SIGCONT stops it twice: it is said to have come before it is delivered.
  while (delivery.by_event()) {
    DROVER_CHECK(thread.resume());
    DROVER_TRY(delivery, thread.wait_for_stop());
  }
  if (delivery.gone()) return on_exit(delivery);
  const std::uint64_t handler = body_.actions[static_cast<std::size_t>(info.si_signo - 1)].handler;
  DROVER_CHECK(thread.interrupt());
  DROVER_CHECK(on_stop(delivery));
  if (state_.frozen()) return {};
  DROVER_TRY(const Stop begun, thread.wait_for_stop());
  if (begun.gone()) return on_exit(begun);
  // In the handler's first instruction: what its return restores stands in the frame above.
  DROVER_TRY(const Registers r, thread.registers());
  if (r.rip == handler) {
    const ForeignAddress saved_mask(r.rsp + sizeof(std::uint64_t) + kMaskInUcontext);
    DROVER_CHECK(body_.memory.write_record(saved_mask, mask));
  }
  DROVER_TRY(const SignalMask now, thread.signal_mask());
  DROVER_CHECK(thread.set_signal_mask(now | mask));
  return thread.resume();
}

Status StopHandler::on_exit(const Stop& stop) {
  state_.mark_gone();
  if (state_.leaving()) return {};
  return home_.send_fatal(stop.kind == Stop::Kind::kKilled ? stop.signal : SIGKILL);
}

// This stop has used up one that it may have been asked for.
Status StopHandler::on_end_of_wait() {
  DROVER_TRY(const bool has_signal, signals_.has_deliverable());
  DROVER_CHECK(untimed_.finish(has_signal));
  if (state_.is(RunState::kFreezing)) DROVER_CHECK(thread_.thread.interrupt());
  return thread_.thread.resume();
}

Status StopHandler::on_signal_stop(int signal) {
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(const siginfo_t info, thread.signal_info());
  if (access_.is_cause_of(info)) return access_.begin();
  DROVER_TRY(const bool is_trap, body_.instruction_traps.take(body_, thread_, info));
  if (is_trap) return on_cpu_fault(CpuFault::kEmulated, signal);
  DROVER_TRY(const CpuFault fault, take_cpu_fault(body_.home_cpu, body_.memory, thread, info));
  if (fault != CpuFault::kNone) return on_cpu_fault(fault, signal);
  const std::uint64_t handler = body_.actions[static_cast<std::size_t>(signal - 1)].handler;
  if (signal == SIGBUS && body_.lacks_bus_handler && handler > kSigIgn) return freeze_at_fault();
  if (handler > kSigIgn && may_lose_handler(body_, thread_, info))
    return on_cpu_fault(CpuFault::kRepeatAtHome, signal);
  const bool is_own = info.si_code == SI_TKILL && signals_.is_own_and_alone(signal);
  const std::optional<siginfo_t> from_home =
      info.si_code == SI_TKILL ? signals_.take_queued(signal) : std::nullopt;
  if (!from_home && !is_own_fault(info) && !is_from_supervisor(body_, info))
    return on_signal_from_node(signal);
  if (from_home) DROVER_CHECK(thread.set_signal_info(*from_home));
  // A fault cannot be ignored: the instruction would repeat it for ever. The kernel at home ends
  // the process for it (force_sig_info_to_task() in kernel/signal.c).
  if (handler == kSigIgn) return is_own_fault(info) ? freeze_at_fault() : thread.resume();
  if (handler == kSigDfl) {
    if (default_action(signal) == DefaultAction::kIgnore) return thread.resume();
    // A fault of the program's own, and nobody to handle it: it dies of it at home.
    if (!from_home) return freeze_at_fault();
    // The program has given up its handler meanwhile: home decides anew.
    DROVER_CHECK(home_.return_signal(*from_home));
    return thread.resume();
  }
  if (from_home) body_.overruns.delivered(*from_home);
  DROVER_CHECK(restart_.restart_unseen_call());
  DROVER_CHECK(body_.vdso_hooks.lead_out(thread, body_.memory));
  restart_.note(0);  // what is interrupted next is another call, of the handler's
  // Java stops its threads by faults, which no replay has in the same ones.
  const bool is_by_chance = signal == SIGSEGV && info.si_code > 0 && body_.journal != nullptr &&
                            body_.threads.size() > 1 && signals_.undelivered().empty();
  DROVER_CHECK(mirror_.enter_handler(signal, is_own || is_by_chance));
  return thread.resume(signal);
}

Status StopHandler::on_signal_from_node(int signal) {
  DROVER_CHECK(restart_.recognize_futex_wait());
  if (asks_to_leave(signal_bit(signal)))
    DROVER_CHECK(home_.send_need_home(NeedHome::kSignalOnNode));
  return thread_.thread.resume();
}

// One that is to freeze does so here: the stop that it was asked for may have been used up.
Status StopHandler::on_cpu_fault(CpuFault fault, int signal) {
  DROVER_CHECK(undo_forced_signal(body_, thread_, signal));
  if (state_.is(RunState::kFreezing)) {
    state_.enter(RunState::kFrozen);
    return {};
  }
  if (fault == CpuFault::kEmulated) return thread_.thread.resume();
  return freeze_at_fault(fault == CpuFault::kInstruction ? NeedHome::kInstruction
                                                         : NeedHome::kFault);
}

Status StopHandler::freeze_at_fault(std::int32_t reason) {
  state_.enter(RunState::kFrozen);
  return home_.send_need_home(reason);
}

}  // namespace drover
