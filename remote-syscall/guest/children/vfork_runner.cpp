#include "remote-syscall/guest/children/vfork_runner.h"

#include <linux/sched.h>

#include <bit>
#include <span>

#include "common/process/injection/returning_call.h"
#include "common/process/threads/queued_signal.h"

namespace drover {
namespace {

/// The parent's signals wait. A fault that is blocked would cost the parent its handler
/// (force_sig_info_to_task in the kernel's kernel/signal.c).
constexpr SignalMask kMaskWhileChildRuns =
    ~(signal_bit(SIGSEGV) | signal_bit(SIGBUS) | signal_bit(SIGILL) | signal_bit(SIGFPE) |
      signal_bit(SIGTRAP));

}  // namespace

Status VforkRunner::ask(int number, const WantedChild& wanted) {
  wanted_ = wanted;
  call_.set_plain(number, {wanted.flags, wanted.exit_signal});
  return call_.send();
}

Status VforkRunner::begin(std::int64_t result) {
  const auto made = std::bit_cast<MadeChild>(result);
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  if ((wanted_.flags & CLONE_PIDFD) != 0)
    body_.memory.write_as_process(wanted_.pidfd, std::as_bytes(std::span(&made.pidfd, 1)));
  DROVER_TRY(parent_.registers, thread_.thread.registers());
  DROVER_TRY(parent_.extended_state, thread_.thread.extended_state());
  DROVER_TRY(parents_mask_, thread_.thread.signal_mask());
  parent_.registers.orig_rax = kInNoCall;
  parent_.registers.rax = static_cast<std::uint64_t>(made.pid);

  child_.emplace(Child{{made.pid, thread_.thread, body_.memory, body_, home_, call_}, parent_});
  child_->aside.registers.rax = 0;
  if (wanted_.stack_pointer != 0) child_->aside.registers.rsp = wanted_.stack_pointer;
  if ((wanted_.flags & CLONE_CLEAR_SIGHAND) != 0) {
    for (KernelSigaction& action : child_->calls.actions())
      action = {.handler = action.handler == kSigIgn ? kSigIgn : kSigDfl};
  }
  return run();
}

Status VforkRunner::run() {
  const TracedThread& thread = thread_.thread;
  Registers r = restarted(child_->aside.registers);
  r.orig_rax = kInNoCall;
  DROVER_CHECK(thread.set_registers(r));
  DROVER_CHECK(thread.set_extended_state(child_->aside.extended_state));
  DROVER_CHECK(thread.set_signal_mask(kMaskWhileChildRuns));
  state_.enter(RunState::kInCallStopped);
  phase_ = Phase::kRuns;
  return thread.resume_to_syscall();
}

Status VforkRunner::look() {
  if (state_.gone()) return {};
  DROVER_TRY(const std::optional<Stop> stop, thread_.thread.poll());
  if (!stop) return {};
  if (stop->gone()) return stops_.on_stop(*stop);
  if (stop->kind == Stop::Kind::kSignal) {
    // A fault: at home the instruction is executed again.
    DROVER_TRY(const siginfo_t info, thread_.thread.signal_info());
    DROVER_TRY(const CpuFault fault,
               take_cpu_fault(body_.home_cpu, body_.memory, thread_.thread, info));
    if (fault == CpuFault::kEmulated) return thread_.thread.resume_to_syscall();
    DROVER_CHECK(put_aside());
    const bool is_past_int3 = info.si_signo == SIGTRAP && info.si_code == SI_KERNEL;
    if (is_past_int3) --child_->aside.registers.rip;
    return home_.send_need_home(fault == CpuFault::kInstruction ? NeedHome::kInstruction
                                                                : NeedHome::kFault);
  }
  DROVER_TRY(const bool begins, thread_.thread.begins_call());
  return begins ? on_call_begins() : thread_.thread.resume_to_syscall();
}

Status VforkRunner::on_call_begins() {
  DROVER_TRY(Registers r, thread_.thread.registers());
  DROVER_CHECK(body_.vdso_hooks.make_real_call(thread_.thread, r));
  if (child_->calls.is_local(r)) return thread_.thread.resume_to_syscall();
  DROVER_CHECK(skip_call());
  if (state_.gone()) return {};
  DROVER_TRY(const ChildCalls::Served served, child_->calls.serve(r));
  if (served == ChildCalls::Served::kSent) phase_ = Phase::kInCall;
  return served == ChildCalls::Served::kNeedsHome ? need_home(static_cast<int>(r.orig_rax))
                                                  : Status{};
}

Status VforkRunner::skip_call() {
  DROVER_TRY(const std::optional<Stop> end, child_->calls.skip());
  return end ? stops_.on_stop(*end) : Status{};
}

Status VforkRunner::on_reply(const ChildReply& message) {
  if (state_.gone()) return {};
  if (message.end == ChildReply::End::kOver) return end();
  if (phase_ != Phase::kInCall || message.end == ChildReply::End::kUndone)
    return malformed("unexpected reply to a child's system call");
  DROVER_TRY(const std::int64_t result, child_->calls.apply(message.reply));
  if (message.end == ChildReply::End::kDone) {
    phase_ = Phase::kRuns;
    return child_->calls.go_on_with(result);
  }
  DROVER_TRY(Registers r, thread_.thread.registers());
  r.rax = static_cast<std::uint64_t>(result);
  DROVER_CHECK(thread_.thread.set_registers(r));  // for one that is led out of a stub
  DROVER_CHECK(put_aside());
  child_->aside.registers.rax = r.rax;
  return {};
}

Status VforkRunner::need_home(int number) {
  DROVER_CHECK(put_aside());
  return home_.send_need_home(number);
}

Status VforkRunner::freeze() {
  if (!child_ || state_.gone()) return {};
  DROVER_CHECK(stop());
  if (state_.gone()) return {};
  DROVER_CHECK(put_aside());
  DROVER_TRY(Bytes extended, body_.as_at_home(child_->aside.extended_state));
  const ChildState state{child_->calls.pid(), child_->calls.actions(), child_->aside.registers,
                         std::move(extended)};
  return home_.send_for_child(FrameType::kChildState, state.encode());
}

/// Wherever the child is. A call that it has just begun is not made.
Status VforkRunner::stop() {
  if (phase_ != Phase::kRuns) return {};
  DROVER_CHECK(thread_.thread.interrupt());
  DROVER_TRY(const Stop stop, thread_.thread.wait_for_stop());
  if (stop.gone()) return stops_.on_stop(stop);
  DROVER_TRY(const bool begins, thread_.thread.begins_call());
  if (begins) DROVER_CHECK(skip_call());
  return {};
}

/// The stopped thread is the parent again, as after its call.
Status VforkRunner::put_aside() {
  if (phase_ == Phase::kAside) return {};
  const TracedThread& thread = thread_.thread;
  Context& child = child_->aside;
  DROVER_CHECK(body_.vdso_hooks.lead_out(thread, body_.memory));
  DROVER_TRY(child.registers, thread.registers());
  DROVER_TRY(child.extended_state, thread.extended_state());
  // What is left of a wait for a futex is known to this kernel alone: it is begun anew.
  if (is_in_call(child.registers))
    child.registers.rax = static_cast<std::uint64_t>(kErestartnointr);
  DROVER_CHECK(thread.set_registers(parent_.registers));
  DROVER_CHECK(thread.set_extended_state(parent_.extended_state));
  DROVER_CHECK(thread.set_signal_mask(parents_mask_));
  phase_ = Phase::kAside;
  state_.enter(RunState::kFrozen);
  return {};
}

// One that was frozen stays so, until the body runs again.
Status VforkRunner::end() {
  const bool was_frozen = phase_ == Phase::kAside;
  DROVER_CHECK(stop());
  if (state_.gone()) return {};
  DROVER_CHECK(put_aside());
  child_.reset();
  return was_frozen ? Status{} : control_.run();
}

}  // namespace drover
