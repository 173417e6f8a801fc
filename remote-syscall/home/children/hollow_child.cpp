#include "remote-syscall/home/children/hollow_child.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <utility>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/injection/returning_call.h"
#include "common/process/threads/default_action.h"
#include "common/process/threads/queued_signal.h"
#include "common/process/tracing/privileged_exec.h"

namespace drover {
namespace {

/// Flags and mask say nothing without a handler, and execve(2) clears them.
bool have_same_effect(const KernelSigaction& a, const KernelSigaction& b) {
  return a.handler > kSigIgn ? a == b : a.handler == b.handler;
}

}  // namespace

HollowChild::HollowChild(pid_t pid, const HollowThread& parent, const ForeignMemory& memory,
                         const ChildActions& actions)
    : thread_(TracedThread::born_traced(pid)),
      parent_(parent.tid()),
      memory_(&memory),
      scratch_(parent.scratch()),
      actions_(actions) {}

Status HollowChild::take_up(SignalMask mask) {
  DROVER_CHECK(thread_.wait_while_held());
  DROVER_CHECK(thread_.set_options(PTRACE_O_EXITKILL | PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC));
  DROVER_TRY(base_, thread_.registers());
  base_.orig_rax = static_cast<std::uint64_t>(-1);
  return thread_.set_signal_mask(mask);
}

std::optional<int> HollowChild::held_signal() const {
  return held_signal_ ? std::optional(held_signal_->si_signo) : std::nullopt;
}

Status HollowChild::start(CallRequest& request, const ChildActions& actions) {
  DROVER_CHECK(set_actions(actions));
  const CallArguments arguments = place(request, room());
  if (!request.data.empty()) DROVER_CHECK(memory_->write(room(), request.data));
  return run_to_call(State::kCalling, request.number, arguments);
}

Status HollowChild::set_actions(const ChildActions& actions) {
  std::vector<InjectedCall> calls;
  for (std::uint64_t signal = 1; signal <= kSignalCount; ++signal) {
    if (have_same_effect(actions_[signal - 1], actions[signal - 1])) continue;
    const ForeignAddress at = scratch_.data() + (signal - 1) * sizeof(KernelSigaction);
    calls.push_back({"rt_sigaction", SYS_rt_sigaction, {signal, at.value(), 0, 8}});
  }
  if (calls.empty()) return {};
  DROVER_CHECK(memory_->write_record(scratch_.data(), actions));
  DROVER_TRY(Injection injection, Injection::trapping(thread_, scratch_));
  DROVER_CHECK(injection.call_all(*memory_, calls));
  actions_ = actions;
  return injection.end();
}

Status HollowChild::run_to_call(State state, int number, const CallArguments& a) {
  Registers r = base_;
  r.rip = scratch_.trapping_call().value();
  r.rax = static_cast<std::uint64_t>(number);
  r.r9 = a[5], r.r8 = a[4], r.r10 = a[3], r.rdx = a[2], r.rsi = a[1], r.rdi = a[0];
  DROVER_CHECK(thread_.set_registers(r));
  state_ = state;
  return resume();
}

Status HollowChild::take_signals() {
  if (!rests() || held_signal_) return {};
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  DROVER_TRY(const SignalMask pending, pending_signals(pid()));
  return (pending & ~mask) != 0 ? run_to_call(State::kTakingSignals, SYS_getpid, {}) : Status{};
}

Status HollowChild::look() {
  while (!is_over()) {
    DROVER_TRY(const std::optional<Stop> stop, thread_.poll());
    if (!stop) break;
    DROVER_CHECK(handle(*stop));
  }
  return {};
}

Status HollowChild::stop() {
  stopping_ = true;
  Status stopped = [this]() -> Status {
    if (!rests() && !is_over()) DROVER_CHECK(thread_.interrupt());
    while (!rests() && !is_over()) {
      DROVER_TRY(const Stop stop, thread_.wait_for_stop());
      DROVER_CHECK(handle(stop));
    }
    return {};
  }();
  stopping_ = false;
  return stopped;
}

Status HollowChild::handle(const Stop& stop) {
  if (stop.gone()) {
    state_ = State::kOver;
    return {};
  }
  if (state_ == State::kDying) return {};
  if (stop.kind == Stop::Kind::kEvent) {  // PTRACE_EVENT_EXEC
    if (!is_forked_) DROVER_CHECK(detach_after_exec(thread_));
    has_executed_ = true;
    state_ = State::kOver;
    return {};
  }
  if (stop.kind == Stop::Kind::kSyscall) return on_call_stop();
  if (stop.kind == Stop::Kind::kSignal) return on_signal(stop.signal);
  if (stopping_) return rest_before_result();
  return stop.kind == Stop::Kind::kGroupStop ? thread_.listen() : resume();
}

// What broke into a call is still to come, or it is made again.
Status HollowChild::on_call_stop() {
  DROVER_TRY(const bool begins, thread_.begins_call());
  DROVER_TRY(const Registers r, thread_.registers());
  const auto result = static_cast<std::int64_t>(r.rax);
  if (begins || is_restart(result)) return resume();
  if (std::exchange(state_, State::kResting) == State::kTakingSignals) return {};
  // Some calls give EINTR for any wake-up (signal(7)).
  const bool by_us =
      stopping_ && result == -EINTR && is_made_again_after_eintr(static_cast<int>(r.orig_rax));
  result_ = by_us ? kErestartnohand : result;
  return stopping_ ? Status{} : take_signals();
}

Status HollowChild::on_signal(int signal) {
  const std::uint64_t handler = actions_[static_cast<std::size_t>(signal - 1)].handler;
  const DefaultAction action = handler == kSigDfl ? default_action(signal) : DefaultAction::kIgnore;
  const bool is_held = handler > kSigIgn || action == DefaultAction::kCore ||
                       (is_forked_ && action != DefaultAction::kIgnore);
  if (!is_held) return resume(signal);
  DROVER_TRY(held_signal_, thread_.signal_info());
  return rest_before_result();
}

/// It is stopped before its call, or in it.
Status HollowChild::rest_before_result() {
  if (std::exchange(state_, State::kResting) == State::kTakingSignals) return {};
  DROVER_TRY(const Registers r, thread_.registers());
  const auto code = static_cast<std::int64_t>(r.rax);
  // What restart_syscall(2) would go on with lies in the scratch.
  result_ = !is_restart(code)               ? kErestartnointr
            : code == kErestartRestartblock ? kErestartnohand
                                            : code;
  return {};
}

// The kernel forgets an interrupt at any stop.
Status HollowChild::resume(int signal) const {
  if (stopping_) DROVER_CHECK(thread_.interrupt());
  return thread_.resume_to_syscall(signal);
}

std::optional<std::int64_t> HollowChild::take_result() {
  return rests() ? std::exchange(result_, std::nullopt) : std::nullopt;
}

Status HollowChild::close(int fd) const {
  DROVER_TRY(Injection injection, Injection::trapping(thread_, scratch_));
  DROVER_CHECK(injection.call("close", SYS_close, {static_cast<std::uint64_t>(fd)}));
  return injection.end();
}

// Its pid is its own until we have heard of its end.
void HollowChild::kill() {
  if (is_over()) return;
  ::kill(pid(), SIGKILL);
  state_ = State::kDying;
}

Status HollowChild::await_end() {
  while (!is_over()) {
    DROVER_TRY(const Stop stop, thread_.wait_for_stop());
    DROVER_CHECK(handle(stop));
  }
  return {};
}

// Only on the way to a signal does the kernel itself look at a restart code.
Status HollowChild::load(const ChildState& state) {
  DROVER_CHECK(set_actions(state.actions));
  DROVER_CHECK(thread_.set_extended_state(state.extended_state));
  if (held_signal_) return thread_.set_registers(state.registers);
  Registers r = restarted(state.registers);
  r.orig_rax = static_cast<std::uint64_t>(-1);
  return thread_.set_registers(r);
}

Status HollowChild::let_go() {
  if (held_signal_) DROVER_CHECK(thread_.set_signal_info(*held_signal_));
  return thread_.detach(held_signal().value_or(0));
}

}  // namespace drover
