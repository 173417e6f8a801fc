#include "common/process/injection/injection.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <span>

#include "common/keepalive.h"

namespace drover {

namespace {

bool failed(std::int64_t result) { return result < 0 && result >= -4095; }

Error broken_into_by(int signal) {
  return unexpected_state("signal " + std::to_string(signal) +
                          " interrupted an injected system call");
}

}  // namespace

Result<std::int64_t> read_clock(Injection& injection, const ForeignMemory& memory,
                                const Scratch& scratch, clockid_t clock) {
  DROVER_CHECK(injection.call("clock_gettime", SYS_clock_gettime,
                              {static_cast<std::uint64_t>(clock), scratch.data().value()}));
  DROVER_TRY(const auto t, memory.read_record<timespec>(scratch.data()));
  return std::int64_t{t.tv_sec} * 1'000'000'000 + t.tv_nsec;
}

// Whenever signal mask and niceness are ours, the registers lead to the way back: should we die,
// the thread never goes on with them.
Result<Injection> Injection::returning(const TracedThread& thread, const ForeignMemory& memory,
                                       std::optional<ForeignRange> vdso) {
  Injection injection(thread);
  DROVER_CHECK(injection.borrow());
  DROVER_TRY(injection.way_back_, ReturningCall::put(thread, memory, vdso));
  injection.at_ = injection.way_back_->call();
  Registers back = injection.saved_;
  back.orig_rax = static_cast<std::uint64_t>(-1);
  back.rip = injection.way_back_->way_back().value();
  DROVER_CHECK(thread.set_registers(back));
  injection.active_ = true;
  DROVER_CHECK(thread.set_signal_mask(kAllSignals));
  injection.first_.emplace(thread.tid());
  return injection;
}

Result<Injection> Injection::trapping(const TracedThread& thread, const Scratch& scratch) {
  Injection injection(thread);
  DROVER_CHECK(injection.borrow());
  injection.at_ = scratch.trapping_call();
  injection.scratch_ = scratch;
  DROVER_TRY(injection.spares_trap_, injection.trap_waits());
  // A trap while SIGTRAP is blocked would make the kernel forget the program's action for it.
  const SignalMask open = injection.spares_trap_ ? 0 : signal_bit(SIGTRAP);
  DROVER_CHECK(thread.set_signal_mask(kAllSignals & ~open));
  injection.active_ = true;
  return injection;
}

/// Whether a SIGTRAP waits that the program blocks: one of ours would be lost in it.
Result<bool> Injection::trap_waits() const {
  if ((mask_ & signal_bit(SIGTRAP)) == 0) return false;
  DROVER_TRY(const SignalMask pending, pending_signals(thread_->tid()));
  return (pending & signal_bit(SIGTRAP)) != 0;
}

Status Injection::borrow() {
  DROVER_TRY(saved_, thread_->registers());
  DROVER_TRY(mask_, thread_->signal_mask());
  return {};
}

Injection::Injection(Injection&& o) noexcept
    : thread_(o.thread_),
      at_(o.at_),
      scratch_(o.scratch_),
      way_back_(std::move(o.way_back_)),
      first_(std::move(o.first_)),
      saved_(o.saved_),
      mask_(o.mask_),
      born_(o.born_),
      sent_trap_(o.sent_trap_),
      met_stop_(o.met_stop_),
      spares_trap_(o.spares_trap_),
      has_limit_(o.has_limit_),
      active_(std::exchange(o.active_, false)) {}

Injection::~Injection() {
  if (active_) static_cast<void>(end());
}

Result<std::int64_t> Injection::raw(long number, std::array<std::uint64_t, 6> a) {
  Registers r = saved_;
  r.rax = static_cast<std::uint64_t>(number);
  r.rdi = a[0], r.rsi = a[1], r.rdx = a[2], r.r10 = a[3], r.r8 = a[4], r.r9 = a[5];
  r.orig_rax = static_cast<std::uint64_t>(-1);
  r.rip = at_.value();
  // Off any stack of the program's: sigaltstack(2) refuses to change the one in use. Who goes back
  // by itself keeps its own, which a signal may need at once.
  if (!way_back_) r.rsp = at_.value();
  for (;;) {
    DROVER_TRY(const std::int64_t result, run_once(r));
    if (is_restart(result)) continue;
    keep_alive();
    return result;
  }
}

Result<std::uint64_t> Injection::call(const char* what, long number,
                                      std::array<std::uint64_t, 6> arguments) {
  DROVER_TRY(const std::int64_t result, raw(number, arguments));
  if (result < 0 && result >= -4095) {
    return Error{static_cast<int>(-result), std::string(what) + " in the process"};
  }
  return static_cast<std::uint64_t>(result);
}

Status Injection::call_all(const ForeignMemory& memory, const std::vector<InjectedCall>& calls) {
  constexpr std::ptrdiff_t kInARow = 128;  // the table has room for twice as many
  for (auto first = calls.begin(); first != calls.end();) {
    const auto last = first + std::min(kInARow, calls.end() - first);
    DROVER_TRY(const CallsMade made, call_while_good(memory, {first, last}));
    DROVER_CHECK(made.failure);
    first = last;
  }
  return {};
}

Result<CallsMade> Injection::call_while_good(const ForeignMemory& memory,
                                             const std::vector<InjectedCall>& calls) {
  DROVER_TRY(const auto results, run_in_a_row(memory, calls, /*stops_at_failure=*/true));
  const auto bad = std::ranges::find_if(results, failed);
  CallsMade made;
  made.good = static_cast<std::size_t>(bad - results.begin());
  if (bad != results.end()) {
    made.failure =
        Error{static_cast<int>(-*bad), std::string(calls[made.good].what) + " in the process"};
  }
  return made;
}

Result<std::vector<std::int64_t>> Injection::run_in_a_row(const ForeignMemory& memory,
                                                          const std::vector<InjectedCall>& calls,
                                                          bool stops_at_failure) {
  if (spares_trap_) {
    std::vector<std::int64_t> results;
    for (const InjectedCall& call : calls) {
      DROVER_TRY(const std::int64_t result, raw(call.number, call.arguments));
      results.push_back(result);
      if (stops_at_failure && failed(result)) break;
    }
    return results;
  }
  struct Row {
    std::int64_t number;
    std::array<std::uint64_t, 6> arguments;
    std::int64_t result;
  };
  static_assert(sizeof(Row) == kCallRow);
  std::vector<Row> rows;
  for (const InjectedCall& call : calls) rows.push_back({call.number, call.arguments, 0});
  rows.push_back({-1, {}, 0});
  DROVER_CHECK(memory.write(scratch_.table(), std::as_bytes(std::span(rows))));
  Registers r = saved_;
  r.orig_rax = static_cast<std::uint64_t>(-1);
  r.rip = scratch_.calls_in_a_row().value();
  r.rbx = scratch_.table().value();
  r.rbp = static_cast<std::uint64_t>(stops_at_failure ? -4096 : -1);
  r.rsp = at_.value();
  DROVER_CHECK(run_to_trap(r, scratch_.after_calls_in_a_row()));
  keep_alive();
  DROVER_CHECK(memory.read(scratch_.table(), std::as_writable_bytes(std::span(rows))));
  std::vector<std::int64_t> results;
  for (std::size_t i = 0; i < calls.size(); ++i) {
    results.push_back(rows[i].result);
    if (stops_at_failure && failed(results.back())) break;
  }
  return results;
}

// One by one they would take 128 stops. A trap cannot end the row, for without us it would end the
// process. An ignored signal can: it stops a thread only while that is traced (sig_ignored in
// kernel/signal.c).
Status Injection::copy_signal_actions(const ForeignMemory& memory, const Scratch& scratch) {
  constexpr std::uint64_t kActionSize = 32, kSignals = 64;
  const auto place_of = [&](std::uint64_t signal) {
    return scratch.data() + (signal - 1) * kActionSize;
  };
  DROVER_TRY(const int ending, harmless_signal());
  if (!way_back_ || ending == 0) {
    for (std::uint64_t signal = 1; signal <= kSignals; ++signal)
      DROVER_CHECK(
          call("rt_sigaction", SYS_rt_sigaction, {signal, 0, place_of(signal).value(), 8}));
    return {};
  }
  // The row does not look at results. This handler is SIG_DFL if the kernel has written there.
  DROVER_CHECK(memory.write_record(place_of(SIGKILL), ~std::uint64_t{0}));
  Registers r = saved_;
  r.orig_rax = static_cast<std::uint64_t>(-1);
  r.rip = scratch.read_actions().value();
  r.rdi = 1, r.rsi = 0, r.rdx = place_of(1).value(), r.r10 = sizeof(SignalMask);
  r.r8 = static_cast<std::uint64_t>(ending), r.r9 = way_back_->way_back().value();
  DROVER_CHECK(thread_->set_signal_mask(kAllSignals & ~signal_bit(ending)));
  DROVER_CHECK(run_to_trap(r, scratch.after_read_actions(), ending));
  DROVER_CHECK(thread_->set_signal_mask(kAllSignals));
  DROVER_TRY(const auto handler, memory.read_record<std::uint64_t>(place_of(SIGKILL)));
  return handler == 0 ? Status{} : Error{EFAULT, "rt_sigaction in the process"};
}

/// One that is ignored by default (signal(7)), and that the thread neither handles nor blocks: if
/// somebody else sends it meanwhile, nothing is lost with it. 0 if there is none.
Result<int> Injection::harmless_signal() const {
  DROVER_TRY(const SignalMask caught, caught_signals(thread_->tid()));
  for (const int signal : {SIGURG, SIGWINCH})
    if (((caught | mask_) & signal_bit(signal)) == 0) return signal;
  return 0;
}

Result<std::int64_t> Injection::run_once(const Registers& start) {
  Registers r;
  if (way_back_ || spares_trap_) {
    DROVER_CHECK(thread_->set_registers(start));
    DROVER_CHECK(to_next_syscall_stop());
    DROVER_CHECK(to_next_syscall_stop());
    DROVER_TRY(r, thread_->registers());
  } else {
    DROVER_TRY(r, run_to_trap(start, at_ + 3));
  }
  return static_cast<std::int64_t>(r.rax);
}

Result<Registers> Injection::run_to_trap(const Registers& start, ForeignAddress trap, int by) {
  DROVER_CHECK(thread_->set_registers(start));
  for (int signal = 0;;) {
    DROVER_CHECK(thread_->resume(signal));
    DROVER_TRY(const Stop stop, wait());
    signal = to_deliver(stop);
    DROVER_TRY(const Registers r, thread_->registers());
    if (stop.kind == Stop::Kind::kEvent && stop.event == PTRACE_EVENT_CLONE) {
      DROVER_TRY(const unsigned long born, thread_->event_message());
      born_ = static_cast<pid_t>(born);
    }
    if (stop.kind != Stop::Kind::kSignal) continue;
    if (stop.signal == SIGTRAP && !sent_trap_) {
      DROVER_TRY(const siginfo_t info, thread_->signal_info());
      if (info.si_code <= 0) sent_trap_ = info;
    }
    if (stop.signal == by && r.rip == trap.value()) return r;
    // All others are blocked: such a one is a fault of the call itself.
    if (signal == 0 && stop.signal != by) return broken_into_by(stop.signal);
  }
}

Status Injection::to_next_syscall_stop() {
  for (int signal = 0;;) {
    DROVER_CHECK(thread_->resume_to_syscall(signal));
    DROVER_TRY(const Stop stop, wait());
    signal = to_deliver(stop);
    if (stop.kind == Stop::Kind::kSyscall) return {};
    if (stop.kind == Stop::Kind::kSignal && signal == 0) return broken_into_by(stop.signal);
  }
}

// Only the kernel can stop a process so that a SIGCONT, which may come at any time, finds it
// stopped or about to be. That the thread then stands still as well is up to us.
int Injection::to_deliver(const Stop& stop) {
  met_stop_ = met_stop_ || stop.kind == Stop::Kind::kGroupStop;
  return stop.kind == Stop::Kind::kSignal && stop.signal == SIGSTOP ? SIGSTOP : 0;
}

// What cannot be waited for any longer is not given back either. A thread that traps is lost by
// that, and on an overloaded machine even mprotect(2) takes many seconds. So it gets so long that
// only one that hangs is given up.
Result<Stop> Injection::wait() {
  constexpr std::chrono::minutes kTrapPatience{10};
  const auto deadline = std::chrono::steady_clock::now() + kTrapPatience;
  const auto may_wait = [&] {
    return !has_limit_ || (!way_back_ && std::chrono::steady_clock::now() < deadline);
  };
  auto stop = thread_->wait_while_held();
  while (!stop && stop.error().kind == ErrorKind::kTryAgain && may_wait())
    stop = thread_->wait_while_held();
  active_ = active_ && stop.ok();
  return stop;
}

// From a syscall-exit-stop to a stop in the kernel's signal path: only from there does the
// kernel look at orig_rax and restart an interrupted call by itself.
Status Injection::settle(int signal) {
  DROVER_CHECK(thread_->interrupt());
  for (;;) {
    DROVER_CHECK(thread_->resume(signal));
    DROVER_TRY(const Stop stop, wait());
    signal = to_deliver(stop);
    if (stop.by_event()) return {};
  }
}

// In place of our last trap. What is delivered while it is blocked is queued again (ptrace_signal
// in kernel/signal.c).
Status Injection::return_sent_trap() {
  DROVER_CHECK(thread_->set_signal_info(*sent_trap_));
  DROVER_CHECK(thread_->set_signal_mask(kAllSignals));
  return settle(SIGTRAP);
}

Status Injection::end() {
  if (!active_) return {};
  active_ = false;
  if (way_back_ || spares_trap_) DROVER_CHECK(settle(0));
  if (sent_trap_) DROVER_CHECK(return_sent_trap());
  first_.reset();
  DROVER_CHECK(thread_->set_signal_mask(mask_));
  DROVER_CHECK(thread_->set_registers(saved_));
  if (way_back_) DROVER_CHECK(way_back_->remove());
  return std::exchange(met_stop_, false) ? thread_->interrupt() : Status{};
}

}  // namespace drover
