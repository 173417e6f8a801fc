#include "remote-syscall/home/hollow/hollow_thread.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <cstdlib>

#include "common/keepalive.h"
#include "common/process/injection/new_thread.h"
#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"

namespace drover {

namespace {

/// Whether a signal is the thread's own doing (sigaction(2), si_code).
bool is_fault(const siginfo_t& info) {
  const bool is_kind = info.si_signo == SIGSEGV || info.si_signo == SIGBUS ||
                       info.si_signo == SIGILL || info.si_signo == SIGFPE;
  return is_kind && info.si_code > 0;
}

bool is_raised_by_run(const siginfo_t& info) {
  return is_fault(info) || (info.si_signo == SIGTRAP && info.si_code > 0);
}

}  // namespace

bool has_ended(pid_t pid) {
  const auto status = ProcStatus::read(pid);
  return !status || !status->has_memory();
}

HollowThread::HollowThread(TracedThread thread, const ForeignMemory& memory, Scratch scratch,
                           const Registers& registers, bool in_group_stop)
    : thread_(thread),
      inner_(InnerIds::of(thread.tid())),
      memory_(&memory),
      scratch_(scratch),
      base_(registers),
      in_group_stop_(in_group_stop) {
  base_.orig_rax = static_cast<std::uint64_t>(-1);
}

// Also ends the waiting mask of a call such as sigsuspend that was given up: until the kernel
// puts the program's own mask back, signals would be taken that the program blocks.
Status HollowThread::to_pause_loop() {
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  DROVER_CHECK(thread_.set_signal_mask(mask));
  Registers r = base_;
  r.rip = scratch_.pause_loop().value();
  return thread_.set_registers(r);
}

Status HollowThread::park() {
  if (state_ != State::kStopped) return {};
  DROVER_CHECK(to_pause_loop());
  return run_as(State::kParked);
}

// In a stop of the process it is told to stop before it runs: by that it says how things stand.
Status HollowThread::run_as(State state) {
  if (in_group_stop_) DROVER_CHECK(thread_.interrupt());
  state_ = state;
  ++runs_;
  DROVER_CHECK(resume());
  at_signal_ = stopping_ = false;
  return {};
}

// The end of a call is a trap. But that would unblock a SIGTRAP which the program blocks, and lose
// one that waits (force_sig_info_to_task in the kernel's signal.c): then it is a stop by ptrace,
// which costs another one at the beginning.
Status HollowThread::resume() {
  if (state_ != State::kCalling) return thread_.resume();
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  const bool blocks_traps = (mask & signal_bit(SIGTRAP)) != 0;
  return blocks_traps ? thread_.resume_to_syscall() : thread_.resume();
}

Status HollowThread::start(CallRequest& request) {
  DROVER_CHECK(set_up(request));
  return run_as(State::kCalling);
}

Status HollowThread::start_to_end(CallRequest& request) {
  DROVER_CHECK(set_up(request));
  in_group_stop_ = at_signal_ = stopping_ = false;
  state_ = State::kCalling;
  return thread_.resume_to_syscall();
}

// Of a leading thread that is killed meanwhile nothing is told before the others are waited for.
Status HollowThread::enter_last_call() {
  constexpr std::chrono::milliseconds kBetweenLooks{100};
  for (;;) {
    DROVER_TRY(const std::optional<Stop> stop, thread_.wait_within(kBetweenLooks));
    if (!stop && has_ended(tid())) return {};
    if (!stop) continue;
    if (stop->gone()) return handle(*stop);
    if (stop->kind == Stop::Kind::kSyscall) return thread_.resume();
    DROVER_CHECK(thread_.resume_to_syscall());
    keep_alive();
  }
}

Status HollowThread::start_again(CallRequest& request) {
  DROVER_CHECK(set_up(request));
  if (in_group_stop_) return run_as(State::kCalling);
  state_ = State::kCalling;
  at_signal_ = false;
  for (;;) {
    DROVER_TRY(const auto other_stop, thread_.enter_call());
    if (!other_stop) return resume();
    if (other_stop->kind != Stop::Kind::kInterrupt) return handle(*other_stop);
  }
}

Result<std::optional<std::int64_t>> HollowThread::call(CallRequest& request) {
  DROVER_CHECK(start(request));
  while (state_ == State::kCalling) {
    DROVER_TRY(const Stop stop, thread_.wait_for_stop());
    DROVER_CHECK(handle(stop, Asked::kYes));
  }
  // What it has come upon is no call of the program's.
  for (TakenSignal& signal : signals_) signal.interrupted.reset();
  const auto result = take_result();
  return result && is_restart(*result) ? std::nullopt : result;
}

Result<MemoryAccessed::End> HollowThread::execute(Instruction& instruction) {
  using End = MemoryAccessed::End;
  if (state_ != State::kStopped || in_group_stop_) return End::kNotYet;
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  const bool blocks_traps = (mask & signal_bit(SIGTRAP)) != 0;
  DROVER_TRY(const bool would_show, blocks_traps ? step_would_show(tid()) : false);
  if (would_show) return End::kGoHome;
  const ForeignAddress at = scratch_.borrowed_instruction();
  DROVER_CHECK(thread_.set_extended_state(instruction.extended_state));
  DROVER_CHECK(load_borrowed(instruction.code, instruction.registers));
  DROVER_CHECK(thread_.step_without_calls());
  bool is_stuck = false;
  DROVER_TRY(const Stop stop, await_borrowed(is_stuck));
  siginfo_t info{};
  if (stop.kind == Stop::Kind::kSignal) {
    DROVER_TRY(info, thread_.signal_info());
  }
  if (stop.signal == SIGTRAP && info.si_code == TRAP_TRACE) {
    if (blocks_traps) DROVER_CHECK(thread_.set_signal_mask(mask));  // the step has unblocked it
    DROVER_TRY(Registers r, thread_.registers());
    r.rip = instruction.registers.rip + (r.rip - at.value());
    instruction.registers = r;
    DROVER_TRY(instruction.extended_state, thread_.extended_state());
    DROVER_CHECK(to_pause_loop());
    return End::kDone;
  }
  if (!stop.gone()) DROVER_CHECK(to_pause_loop());
  if (is_stuck || is_fault(info)) return End::kGoHome;
  // As it comes to one that rests.
  state_ = State::kParked;
  DROVER_CHECK(handle(stop));
  return End::kNotYet;
}

// Wherever it stops, what it has done is done: the body goes on from there, and comes upon an
// instruction that has faulted here as the first of its next run.
Result<MemoryAccessed::End> HollowThread::execute_run(ByteView code, Registers& registers) {
  using End = MemoryAccessed::End;
  if (state_ != State::kStopped || in_group_stop_) return End::kNotYet;
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  const bool blocks_traps = (mask & signal_bit(SIGTRAP)) != 0;
  DROVER_TRY(const bool would_show, blocks_traps ? step_would_show(tid()) : false);
  if (would_show) return End::kGoHome;
  DROVER_CHECK(load_borrowed(code, registers));
  bool is_stuck = false;
  DROVER_TRY(const Stop stop, run_to_stop(is_stuck));
  siginfo_t info{};
  if (stop.kind == Stop::Kind::kSignal) {
    DROVER_TRY(info, thread_.signal_info());
  }
  const bool by_itself = is_raised_by_run(info);
  Registers r{};
  if (!stop.gone()) {
    DROVER_TRY(r, thread_.registers());
    r.rip -= scratch_.borrowed_instruction().value();
    if (by_itself) DROVER_CHECK(thread_.set_signal_mask(mask));  // which that has unblocked
    DROVER_CHECK(to_pause_loop());
  }
  if (!by_itself && !stop.by_event()) {
    state_ = State::kParked;  // as it comes to one that rests
    DROVER_CHECK(handle(stop));
  }
  if (r.rip == 0) return by_itself || is_stuck ? End::kGoHome : End::kNotYet;
  registers = r;
  return End::kDone;
}

// An event is reported before a trap or fault that has been raised already, which is not to be
// left for whatever the thread does next. If the process is being stopped, it takes part when it
// is parked.
Result<Stop> HollowThread::run_to_stop(bool& is_stuck) {
  for (;;) {
    DROVER_CHECK(thread_.resume_without_calls());
    DROVER_TRY(const Stop stop, await_borrowed(is_stuck));
    if (!stop.by_event()) return stop;
    in_group_stop_ = stop.kind == Stop::Kind::kGroupStop;
    DROVER_TRY(const bool has_raised, fault_waits(tid()));
    if (!has_raised) return stop;
  }
}

Status HollowThread::load_borrowed(ByteView code, Registers r) {
  DROVER_CHECK(memory_->write(scratch_.borrowed_instruction(), code));
  r.rip = scratch_.borrowed_instruction().value();
  r.orig_rax = static_cast<std::uint64_t>(-1);
  at_signal_ = false;
  return thread_.set_registers(r);
}

Result<Stop> HollowThread::await_borrowed(bool& is_stuck) {
  constexpr std::chrono::seconds kDiskPatience{2};
  DROVER_TRY(std::optional<Stop> stop, thread_.wait_within(kDiskPatience));
  if (!stop) {  // it waits for a page that does not come
    is_stuck = true;
    DROVER_CHECK(thread_.interrupt());
    DROVER_TRY(stop, thread_.wait_for_stop());
  }
  // P could execute a set-user-ID program by it, and would still be the guest's to command.
  if (stop->kind == Stop::Kind::kSyscall) return malformed("memory access: it makes a system call");
  return *stop;
}

Status HollowThread::set_up(CallRequest& request) {
  if (state_ == State::kParked) DROVER_CHECK(stop());
  if (state_ != State::kStopped)
    return unexpected_state("system call for a thread that is not stopped");
  const ForeignAddress room = std::exchange(next_room_, {}).value_or(scratch_.data());
  const CallArguments a = place(request, room);
  if (!request.data.empty()) DROVER_CHECK(memory_->write(room, request.data));
  Registers r = base_;
  r.rax = static_cast<std::uint64_t>(request.number);
  r.rdi = a[0], r.rsi = a[1], r.rdx = a[2], r.r10 = a[3], r.r8 = a[4], r.r9 = a[5];
  r.rip = scratch_.trapping_call().value();
  return thread_.set_registers(r);
}

Status HollowThread::stop() {
  stopping_ = false;
  for (const auto deadline = std::chrono::steady_clock::now() + kStopPatience;;) {
    if (state_ != State::kParked && state_ != State::kCalling) return {};
    DROVER_TRY(const bool in_call, interrupt());
    if (!in_call || in_group_stop_) return {};
    // Signals that come and vanish without end are left where they are.
    if (std::chrono::steady_clock::now() > deadline) return {};
    DROVER_TRY(const bool settled, take_waiting_signal());
    if (settled) return {};
  }
}

Status HollowThread::begin_to_stop() {
  if (state_ != State::kCalling || stopping_) return {};
  stopping_ = true;
  return thread_.interrupt();
}

/// Stops it: whether in its call, by nothing but the interrupt.
Result<bool> HollowThread::interrupt() {
  DROVER_CHECK(thread_.interrupt());
  for (;;) {
    const bool calling = state_ == State::kCalling;
    DROVER_TRY(const Stop stop, thread_.wait_for_stop());
    if (stop.kind == Stop::Kind::kSyscall)
      DROVER_CHECK(thread_.interrupt());  // that has used it up
    DROVER_CHECK(handle(stop, Asked::kYes));
    if (state_ == State::kGone) return false;
    if (stop.by_event()) return calling;
    if (state_ != State::kStopped) continue;  // let go with a stop, and told to stop again
    // Something else came first; the interrupt is still to come, before user code runs. Or it is
    // lost: the kernel forgets it at any stop, and a timer's signal may be taken after it (the lock
    // is let go while the timer is set anew, dequeue_signal in kernel/signal.c). It comes once.
    if (at_signal_ && !signals_.empty()) signals_.back().cancelled = true;
    DROVER_CHECK(thread_.interrupt());
    DROVER_CHECK(to_pause_loop());
    DROVER_CHECK(thread_.resume());
    state_ = State::kParked;
    at_signal_ = false;
  }
}

// The kernel reports an interrupt before a signal that waits. Resumed, it goes on with the
// signal, and what the call came to stands unchanged. But if the signal has been taken back in
// between, it goes on with the call. False: it does.
Result<bool> HollowThread::take_waiting_signal() {
  constexpr std::chrono::milliseconds kDelivery{20};
  DROVER_TRY(const bool waits, signal_waits());
  if (!waits) return true;
  DROVER_TRY(const Registers r, thread_.registers());
  if (ForeignAddress(r.rip) == scratch_.after_trap()) return true;  // it came after the call
  state_ = State::kCalling;
  result_.reset();
  DROVER_TRY(const auto other_stop, thread_.go_on_in_call());
  if (!other_stop) return await_stop(kDelivery);
  DROVER_CHECK(handle(*other_stop));
  return is_held();
}

Result<bool> HollowThread::signal_waits() const {
  DROVER_TRY(const SignalMask mask, blocked_signals(tid()));
  DROVER_TRY(const SignalMask pending, pending_signals(tid()));
  return (pending & ~mask) != 0;
}

// A stopped one can still be killed.
Status HollowThread::look() {
  if (state_ == State::kGone) return {};
  DROVER_TRY(const std::optional<Stop> stop, thread_.poll());
  if (!stop) return {};
  DROVER_CHECK(handle(*stop, stopping_ ? Asked::kYes : Asked::kNo));
  if (!stopping_ || !is_held()) return {};
  stopping_ = false;
  if (stop->kind != Stop::Kind::kInterrupt) return {};
  DROVER_TRY(bool settled, take_waiting_signal());
  // An earlier interrupt, which came when it had stopped already, may have come instead.
  if (settled && signals_.empty() && state_ == State::kStopped) {
    DROVER_TRY(settled, take_waiting_signal());
  }
  return settled ? Status{} : begin_to_stop();
}

Result<bool> HollowThread::await_stop(std::chrono::milliseconds patience) {
  if (is_held()) return true;
  DROVER_TRY(const std::optional<Stop> stop, thread_.wait_within(patience));
  if (stop) DROVER_CHECK(handle(*stop));
  return is_held();
}

Status HollowThread::handle(const Stop& stop, Asked asked) {
  listens_ = false;
  if (stop.gone()) {
    state_ = State::kGone;
    wait_status_ = stop.wait_status;
    return {};
  }
  if (stop.event == PTRACE_EVENT_EXEC) {
    DROVER_CHECK(thread_.detach());
    state_ = State::kGone;
    executed_ = true;
    return {};
  }
  if (stop.kind == Stop::Kind::kSyscall && state_ == State::kCalling) return on_call_stop();
  const bool was_in_group_stop = in_group_stop_;
  if (stop.by_event()) in_group_stop_ = stop.kind == Stop::Kind::kGroupStop;
  const bool runs = state_ == State::kParked || state_ == State::kCalling;
  if (runs && asked == Asked::kNo && stop.by_event()) return go_on_from_event(was_in_group_stop);
  // Straight away: the kernel remembers only until the next stop that no SIGCONT has come since.
  if (stop.kind == Stop::Kind::kSignal && stops_by_default(tid(), stop.signal) &&
      (inner().pid != 1 || stop.signal == SIGSTOP) && !thread_.is_void_stop(stop.signal)) {
    if (asked == Asked::kYes) DROVER_CHECK(thread_.interrupt());
    stop_signal_ = stop.signal;
    return thread_.resume(stop.signal);
  }
  return on_stop(stop);
}

// Whatever the event was about, in its call the thread is where it was, and the kernel goes on with
// that by itself. But some calls give EINTR for it, as they do after a stop: not so if there was
// none, as when a SIGCONT comes to a process that is not stopped.
Status HollowThread::go_on_from_event(bool was_in_group_stop) {
  if (in_group_stop_) {
    listens_ = true;
    return thread_.listen();
  }
  if (was_in_group_stop && state_ == State::kParked) {
    state_ = State::kStopped;
    return {};
  }
  disturbed_ = disturbed_ || !was_in_group_stop;
  return resume();
}

// What broke into a call is still to come, or it is made again.
Status HollowThread::on_call_stop() {
  DROVER_TRY(const bool begins, thread_.begins_call());
  DROVER_TRY(const Registers r, thread_.registers());
  const auto result = static_cast<std::int64_t>(r.rax);
  if (begins || is_restart(result)) {
    if (stopping_) DROVER_CHECK(thread_.interrupt());  // this stop has used it up
    return thread_.resume_to_syscall();
  }
  state_ = State::kStopped;
  result_ = result;
  return {};
}

Status HollowThread::on_stop(const Stop& stop) {
  DROVER_TRY(const Registers r, thread_.registers());
  const bool calling = state_ == State::kCalling;
  state_ = State::kStopped;

  const bool trap = stop.kind == Stop::Kind::kSignal && stop.signal == SIGTRAP;
  if (calling && (trap || stop.by_event()) && ForeignAddress(r.rip) == scratch_.after_trap()) {
    result_ = static_cast<std::int64_t>(r.rax);
    // An event is reported before a trap that has been raised already. Left pending, that would be
    // taken for a SIGTRAP of the program's.
    Stop next = stop;
    while (next.by_event()) {
      in_group_stop_ = next.kind == Stop::Kind::kGroupStop;
      DROVER_CHECK(thread_.resume());
      DROVER_TRY(next, thread_.wait_for_stop());
    }
    return next.gone() ? handle(next) : Status{};
  }
  // What the call had come to when it was disturbed: rip is past the instruction whether or
  // not it took effect; rax tells.
  std::optional<std::int64_t> interrupted;
  if (calling) {
    const auto rax = static_cast<std::int64_t>(r.rax);
    if (ForeignAddress(r.rip) == scratch_.trapping_call()) {
      interrupted = kErestartnointr;
    } else if (is_restart(rax)) {
      interrupted = rax;
    } else {
      result_ = rax;
    }
  }
  if (stop.kind == Stop::Kind::kSignal) {
    DROVER_TRY(const siginfo_t info, thread_.signal_info());
    signals_.push_back({info, interrupted});
    signalled_at_ = std::chrono::steady_clock::now();
    at_signal_ = true;
    return {};
  }
  if (interrupted) result_ = interrupted;
  return {};
}

std::optional<std::int64_t> HollowThread::take_result() { return std::exchange(result_, {}); }

std::optional<TakenSignal> HollowThread::take_signal() {
  if (signals_.empty()) return std::nullopt;
  TakenSignal signal = signals_.front();
  signals_.pop_front();
  return signal;
}

Status HollowThread::go_on() {
  if (state_ != State::kStopped) return {};
  state_ = State::kCalling;
  at_signal_ = false;
  DROVER_TRY(const Registers r, thread_.registers());
  if (is_in_call(r)) {
    DROVER_TRY(const auto other_stop, thread_.enter_call());
    if (other_stop) return handle(*other_stop);
  }
  return resume();
}

Status HollowThread::cancel() {
  at_signal_ = false;
  return to_pause_loop();
}

Result<std::int64_t> HollowThread::make_another(const Scratch& scratch, std::uint64_t flags,
                                                std::list<HollowThread>& threads) const {
  clone_args wanted{};
  wanted.flags = flags;
  DROVER_TRY(const NewThread made, make_thread(thread_, *memory_, scratch_, wanted));
  if (made.result >= 0) {
    threads.emplace_back(made.thread, *memory_, scratch, base_, made.in_group_stop);
  }
  return made.result;
}

Status HollowThread::begin_to_die(int signal) {
  // No other signal ends the init of a pid namespace.
  if (signal == SIGKILL || inner().pid == 1) {
    kill(memory_->pid(), SIGKILL);
    return {};
  }
  if (!at_signal_) {
    // The end of an injected call is the delivery of a signal: of whichever we say.
    DROVER_TRY(Injection injection, Injection::trapping(thread_, scratch_));
    DROVER_CHECK(memory_->write_record(scratch_.data(), std::array<std::uint64_t, 4>{}));
    DROVER_CHECK(injection.call(
        "rt_sigaction", SYS_rt_sigaction,
        {static_cast<std::uint64_t>(signal), scratch_.data().value(), 0, sizeof(SignalMask)}));
    DROVER_CHECK(injection.end());
  }
  DROVER_CHECK(thread_.set_signal_mask(0));
  return thread_.resume(signal);
}

Status HollowThread::await_end(std::chrono::milliseconds patience) {
  if (state_ == State::kGone) return {};
  for (;;) {
    DROVER_TRY(const std::optional<Stop> stop, thread_.wait_within(patience));
    if (!stop) {
      // A crowded home may leave it without a CPU for long, and its exit status is not to be lost.
      if (const auto state = thread_state(tid()); state && *state == 'R') continue;
      return unexpected_state("process " + std::to_string(tid()) +
                              " does not exit: it is in uninterruptible sleep");
    }
    if (stop->gone()) return handle(*stop);
    // A SIGSTOP is the process's, though this thread takes no part any more.
    const bool stops = stop->kind == Stop::Kind::kSignal && stop->signal == SIGSTOP;
    DROVER_CHECK(thread_.resume(stops ? SIGSTOP : 0));
  }
}

}  // namespace drover
