#include "remote-syscall/guest/vfork_runner.h"

#include <linux/sched.h>
#include <sys/syscall.h>

#include <bit>
#include <cerrno>
#include <span>

#include "common/process/queued_signal.h"
#include "common/process/returning_call.h"
#include "remote-syscall/guest/memory_of_calls.h"

namespace drover {
namespace {

constexpr std::uint64_t kInNoCall = ~std::uint64_t{0};
/// The parent's signals wait. A fault that is blocked would cost the parent its handler
/// (force_sig_info_to_task in the kernel's kernel/signal.c).
constexpr SignalMask kMaskWhileChildRuns =
    ~(signal_bit(SIGSEGV) | signal_bit(SIGBUS) | signal_bit(SIGILL) | signal_bit(SIGFPE) |
      signal_bit(SIGTRAP));

class ResultWriter final : public MemoryWriter {
 public:
  explicit ResultWriter(const Body& body) : body_(body) {}
  Status write(ForeignAddress to, ByteView data) override {
    return body_.memory.write_as_process(to, data) ? Status{} : Error{EFAULT, "write a result"};
  }

 private:
  const Body& body_;
};

CallArguments arguments_in(const Registers& r) { return {r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9}; }

/// `int $0x80` has other numbers and arguments.
bool is_by_syscall_instruction(const Registers& r, const ForeignMemory& memory) {
  constexpr std::uint16_t kSyscallInstruction = 0x050f;
  const auto code = memory.read_record<std::uint16_t>(ForeignAddress(r.rip - 2));
  return code && *code == kSyscallInstruction;
}

/// Whether the body's kernel does for the parent just what it would do for the child.
bool is_same_for_parent(Body& body, const Registers& r) {
  const auto number = static_cast<int>(r.orig_rax);
  switch (number) {
    case SYS_brk:
    case SYS_mmap:
    case SYS_munmap:
    case SYS_mprotect:
    case SYS_madvise:
    case SYS_futex:
    case SYS_sched_yield:
    case SYS_getrandom:
    case SYS_time:
    case SYS_gettimeofday:
    case SYS_clock_gettime:
      return is_by_syscall_instruction(r, body.memory) &&
             classify_call(number, arguments_in(r), body.home_pid) == CallClass::kLocal &&
             !is_about_different_memory(body, number, arguments_in(r));
    default:
      return false;
  }
}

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

  child_ = Child{made.pid, body_.actions, parent_};
  child_->aside.registers.rax = 0;
  if (wanted_.stack_pointer != 0) child_->aside.registers.rsp = wanted_.stack_pointer;
  if ((wanted_.flags & CLONE_CLEAR_SIGHAND) != 0) {
    for (KernelSigaction& action : child_->actions)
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
    DROVER_CHECK(put_aside());
    const bool is_past_int3 = info.si_signo == SIGTRAP && info.si_code == SI_KERNEL;
    if (is_past_int3) --child_->aside.registers.rip;
    return home_.send_need_home(NeedHome::kFault);
  }
  DROVER_TRY(const bool begins, thread_.thread.begins_call());
  return begins ? on_call_begins() : thread_.thread.resume_to_syscall();
}

Status VforkRunner::on_call_begins() {
  DROVER_TRY(const Registers r, thread_.thread.registers());
  if (is_same_for_parent(body_, r)) return thread_.thread.resume_to_syscall();
  DROVER_TRY(const auto call, skip_call());
  return call ? serve(*call) : Status{};
}

/// From the beginning of a call to its end, unexecuted and with a restart code. Nothing if the
/// thread has been killed.
Result<std::optional<Registers>> VforkRunner::skip_call() {
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(Registers call, thread.registers());
  Registers none = call;
  none.orig_rax = kInNoCall;
  DROVER_CHECK(thread.set_registers(none));
  DROVER_CHECK(thread.resume_to_syscall());
  DROVER_TRY(const Stop stop, thread.wait_for_stop());
  if (stop.gone()) {
    DROVER_CHECK(stops_.on_stop(stop));
    return std::optional<Registers>();
  }
  const bool is_a_call = static_cast<std::int64_t>(call.orig_rax) >= 0;
  call.rax = static_cast<std::uint64_t>(is_a_call ? kErestartnointr : -ENOSYS);
  DROVER_CHECK(thread.set_registers(call));
  return std::optional(call);
}

Status VforkRunner::serve(const Registers& call) {
  const auto number = static_cast<int>(call.orig_rax);
  const CallArguments arguments = arguments_in(call);
  if (number < 0) return go_on_with(-ENOSYS);
  if (!is_by_syscall_instruction(call, body_.memory)) return need_home(number);
  if (number == SYS_rt_sigaction) {
    const auto result = change_action(arguments);
    return result ? go_on_with(*result) : need_home(number);
  }
  if (!is_executed_by_child(number, arguments)) return need_home(number);
  if (syscall_row(number).marshallable) {
    DROVER_TRY(const bool can_travel, call_.marshal(number, arguments));
    if (!can_travel) return need_home(number);
  } else {
    call_.set_plain(number, arguments);
  }
  phase_ = Phase::kInCall;
  const CallRequest& request = call_.request();
  return home_.send_for_child(FrameType::kChildCall,
                              ChildCall::encode_head(child_->pid, child_->actions, request),
                              request.data);
}

/// rt_sigaction(2). Nothing if it is left to home: a bad pointer, or to ignore SIGTRAP.
std::optional<std::int64_t> VforkRunner::change_action(const CallArguments& a) {
  const auto signal = static_cast<int>(a[0]);
  const bool is_fixed = signal == SIGKILL || signal == SIGSTOP;
  if (!is_signal(signal) || a[3] != sizeof(SignalMask) || (is_fixed && a[1] != 0)) return -EINVAL;
  KernelSigaction& action = child_->actions[static_cast<std::size_t>(signal - 1)];
  KernelSigaction next = action;
  const auto into = std::as_writable_bytes(std::span(&next, 1));
  if (a[1] != 0 && body_.memory.read_as_process(ForeignAddress(a[1]), into) != sizeof next)
    return std::nullopt;
  if (signal == SIGTRAP && next.handler == kSigIgn) return std::nullopt;
  const auto before = std::as_bytes(std::span(&action, 1));
  if (a[2] != 0 && !body_.memory.write_as_process(ForeignAddress(a[2]), before))
    return std::nullopt;
  action = next;
  return 0;
}

Status VforkRunner::on_reply(const ChildReply& message) {
  if (state_.gone()) return {};
  if (message.end == ChildReply::End::kOver) return end();
  if (phase_ != Phase::kInCall) return malformed("unexpected reply to a child's system call");
  ResultWriter writer(body_);
  Status written = apply_reply(call_.request(), message.reply, writer);
  if (!written && written.error().code != EFAULT) return written;
  const std::int64_t result = written ? message.reply.result : -EFAULT;
  if (message.end == ChildReply::End::kDone) return go_on_with(result);
  DROVER_CHECK(put_aside());
  child_->aside.registers.rax = static_cast<std::uint64_t>(result);
  return {};
}

Status VforkRunner::go_on_with(std::int64_t result) {
  DROVER_TRY(Registers r, thread_.thread.registers());
  r.rax = static_cast<std::uint64_t>(result);
  r.orig_rax = kInNoCall;
  DROVER_CHECK(thread_.thread.set_registers(r));
  phase_ = Phase::kRuns;
  return thread_.thread.resume_to_syscall();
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
  const ChildState state{child_->pid, child_->actions, child_->aside.registers,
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
