// A thread of P executes a run of the program's instructions (remote-syscall/access_run.h).
#include <csignal>

#include "remote-syscall/home/threads/hollow_thread.h"

namespace drover {
namespace {

/// Whether the thread's own instruction has raised it (sigaction(2), si_code).
bool is_raised_by_run(const siginfo_t& info) {
  constexpr SignalMask kKinds = signal_bit(SIGTRAP) | signal_bit(SIGSEGV) | signal_bit(SIGBUS) |
                                signal_bit(SIGILL) | signal_bit(SIGFPE);
  return info.si_code > 0 && (kKinds & signal_bit(info.si_signo)) != 0;
}

}  // namespace

// P could execute a set-user-ID program by it, and would still be the guest's to command.
Error HollowThread::call_in_access() { return malformed("memory access: it makes a system call"); }

// Wherever it stops, what it has done is done: the body goes on from there, and comes upon an
// instruction that has faulted here as the first of its next run.
Result<MemoryAccessed::End> HollowThread::execute_run(ByteView code, Registers& registers) {
  using End = MemoryAccessed::End;
  if (state_ != State::kStopped || in_group_stop_) return End::kNotYet;
  DROVER_TRY(const SignalMask mask, thread_.signal_mask());
  const bool blocks_traps = (mask & signal_bit(SIGTRAP)) != 0;
  DROVER_TRY(const bool would_show, blocks_traps ? step_would_show(tid()) : false);
  if (would_show) return End::kGoHome;
  const ForeignAddress at = scratch_.borrowed_instruction();
  DROVER_CHECK(memory_->write(at, code));
  Registers r = registers;
  r.rip = at.value();
  r.orig_rax = static_cast<std::uint64_t>(-1);
  DROVER_CHECK(thread_.set_registers(r));
  at_signal_ = false;
  bool is_stuck = false;
  DROVER_TRY(const Stop stop, run_to_stop(is_stuck));
  siginfo_t info{};
  if (stop.kind == Stop::Kind::kSignal) {
    DROVER_TRY(info, thread_.signal_info());
  }
  const bool by_itself = is_raised_by_run(info);
  if (!stop.gone()) {
    DROVER_TRY(r, thread_.registers());
    if (by_itself) DROVER_CHECK(thread_.set_signal_mask(mask));  // which that has unblocked
    DROVER_CHECK(to_pause_loop());
  }
  if (!by_itself && !stop.by_event()) {
    state_ = State::kParked;  // as it comes to one that rests
    DROVER_CHECK(handle(stop));
  }
  r.rip -= at.value();
  if (r.rip == 0) return by_itself || is_stuck ? End::kGoHome : End::kNotYet;
  registers = r;
  return End::kDone;
}

// An event is reported before a trap or fault that has been raised already, which is not to be
// left for whatever the thread does next. If the process is being stopped, it takes part when it
// is parked.
Result<Stop> HollowThread::run_to_stop(bool& is_stuck) {
  constexpr std::chrono::seconds kDiskPatience{2};
  for (;;) {
    DROVER_CHECK(thread_.resume_without_calls());
    DROVER_TRY(std::optional<Stop> stop, thread_.wait_within(kDiskPatience));
    if (!stop) {  // it waits for a page that does not come
      is_stuck = true;
      DROVER_CHECK(thread_.interrupt());
      DROVER_TRY(stop, thread_.wait_for_stop());
    }
    if (stop->kind == Stop::Kind::kSyscall) return call_in_access();
    if (!stop->by_event()) return *stop;
    in_group_stop_ = stop->kind == Stop::Kind::kGroupStop;
    DROVER_TRY(const bool has_raised, fault_waits(tid()));
    if (!has_raised) return *stop;
  }
}

}  // namespace drover
