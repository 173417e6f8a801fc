#include "migrate/tasks/holder/stand_in.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <thread>

#include "common/process/proc_stat.h"
#include "common/process/threads/queued_signal.h"

namespace drover::tasks {
namespace {

bool stops_by_default(int signal) { return default_action(signal) == DefaultAction::kStop; }

/// Below its stack pointer, with a zero after it. Gives the address.
std::uint64_t put_on_stack(const TracedThread& thread, std::string text) {
  text.resize((text.size() / sizeof(long) + 1) * sizeof(long));
  Registers registers{};
  static_cast<void>(thread.read_registers(registers));
  const ForeignAddress address(registers.rsp - text.size());
  for (std::size_t at = 0; at < text.size(); at += sizeof(long))
    static_cast<void>(thread.poke(address + at, unpacked<long>(text.substr(at, sizeof(long)))));
  return address.value();
}

}  // namespace

// A stop would cut short a call that it is in. It can have made none that waits while it has fewer
// pages than its arguments and the dynamic loader take.
std::optional<StandIn> StandIn::seize(pid_t pid) {
  constexpr std::uint64_t kMostFreshPages = 64;
  const auto stat = ProcStat::read(pid);
  if (!stat || (stat->state() != 'R' && stat->state() != 'D') ||
      (*stat)[ProcStat::kResidentPages] > kMostFreshPages ||
      !TracedThread::seize(pid, PTRACE_O_TRACESYSGOOD))
    return std::nullopt;
  static_cast<void>(TracedThread::born_traced(pid).interrupt());
  return StandIn(pid);
}

std::optional<StandIn> StandIn::seize(const ParkedExec& parked) {
  if (!parked.seize()) return std::nullopt;
  StandIn process(parked.pid());
  process.parked_ = parked;
  return process;
}

// Any later entry to the kernel overwrites orig_rax.
bool StandIn::is_fresh() {
  constexpr unsigned kSegmentOf64Bits = 0x33;
  const auto stop = process_.await_stop();
  if (stop && *stop < NSIG) stop_signal_ = *stop;
  if (stop && parked_) parked_->restore();
  Registers at{};
  return stop && *stop == (SIGTRAP | PTRACE_EVENT_STOP << 8) &&
         process_.thread().read_registers(at) && at.orig_rax == SYS_execve && at.rax == 0 &&
         at.cs == kSegmentOf64Bits;
}

// It inherits the options of that moment, and so dies with this thread. It has no exit signal.
Status StandIn::add_witness() {
  if (witness_) return {};
  DROVER_TRY(const long pid, call(SYS_clone, {CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_PTRACE}));
  if (pid <= 0) return {};
  DROVER_CHECK(witness_.emplace(static_cast<pid_t>(pid)).await_stop());
  return call_in_witness(SYS_prctl,
                         {PR_SET_NAME, put_on_stack(witness_->thread(), "drover-signals")});
}

/// The witness shares the memory of the process, which must not run with our instruction in its
/// code. Any call takes the signals that are pending in the witness.
Status StandIn::call_in_witness(long number, const FreshProcess::Arguments& arguments) {
  die_with_tracer(true);
  const auto result = witness_->call(number, arguments);
  witnessed_.insert_range(witness_->take_signals());
  is_intact_ = result.ok();
  die_with_tracer(!is_intact_);
  return result ? Status{} : result.error();
}

Status StandIn::lead_group() {
  DROVER_CHECK(remove_witness());
  DROVER_TRY(const long result, call(SYS_setpgid));
  return result == 0 ? Status{} : Error{static_cast<int>(-result), "setpgid"};
}

Result<std::vector<wire::Signal>> StandIn::take_signals() {
  DROVER_TRY(const std::vector<int> pending, process_.pending_signals());
  const Error stopped = refusal("it has been stopped");
  if (std::ranges::any_of(pending, stops_by_default)) return stopped;
  if (!pending.empty()) {
    // timeout(1) signals its child, and then its group.
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
    DROVER_CHECK(call(SYS_getpid));
    if (witness_) {
      DROVER_TRY(const std::vector<int> of_group, witness_->pending_signals());
      if (!of_group.empty()) DROVER_CHECK(call_in_witness(SYS_getpid));
    }
  }
  const std::vector<int> numbers = std::exchange(dequeued_, {});
  std::vector<wire::Signal> signals;
  for (const int number : numbers) {
    wire::Signal& signal = signals.emplace_back();
    signal.set_number(number);
    const bool is_of_group = !witnessed_.extract(number).empty();
    // Only real-time signals are queued, so the witness may have counted others more often.
    if (number < kFirstRealtime) witnessed_.erase(number);
    if (witness_ && !pending.empty())
      signal.set_target(is_of_group ? wire::Signal::GROUP : wire::Signal::FIRST_PROCESS);
    taken_.push_back(signal);
  }
  if (std::ranges::any_of(numbers, stops_by_default)) return stopped;
  if (numbers.size() < pending.size()) return refusal("it has got a signal that it blocks");
  return signals;
}

std::uint32_t StandIn::terminating_signals() const {
  return std::ranges::count_if(taken_, terminates_by_default, &wire::Signal::number);
}

bool StandIn::has_taken_ending_signal() const {
  return std::ranges::count(taken_, ending_signal_, &wire::Signal::number) > 0;
}

std::set<int> StandIn::ending_signals() const {
  std::set<int> signals(dequeued_.begin(), dequeued_.end());
  for (const wire::Signal& signal : taken_) signals.insert(signal.number());
  std::erase_if(signals, [this](int signal) { return !ends_at_start(*start_, signal); });
  return signals;
}

void StandIn::forget_ending_signals() {
  const std::set<int> signals = ending_signals();
  std::erase_if(taken_, [&](const wire::Signal& one) { return signals.contains(one.number()); });
  std::erase_if(dequeued_, [&](int signal) { return signals.contains(signal); });
  ending_signal_ = 0;
  die_with_tracer(false);
}

std::optional<int> StandIn::fatal_signal(const std::set<int>& survived) const {
  const auto pending = process_.pending_signals();
  if (!pending) return SIGKILL;
  for (const int signal : *pending)
    if (ends_at_start(*start_, signal) && !survived.contains(signal)) return signal;
  return std::nullopt;
}

Status StandIn::begin_commit() {
  if (witness_)
    DROVER_CHECK(remove_witness());
  else
    DROVER_CHECK(call(SYS_getpid));
  DROVER_CHECK(take_signals());
  die_with_tracer(true);
  return {};
}

// The signal that ends a pipeline has often ended the reader of its errors.
void StandIn::complain(const std::string& line) {
  long fd = STDERR_FILENO;
  if (!is_ready_for_output(STDERR_FILENO)) {
    const auto opened = process_.call(
        SYS_open, {put_on_stack(process_.thread(), "/dev/tty"), O_WRONLY | O_NONBLOCK | O_NOCTTY});
    if (!opened || (fd = *opened) < 0) return;
  }
  const std::uint64_t address = put_on_stack(process_.thread(), line);
  static_cast<void>(
      process_.call(SYS_write, {static_cast<std::uint64_t>(fd), address, line.size()}));
}

bool StandIn::release() {
  if (!is_intact_ || !remove_witness()) return die_with_tracer(true), false;
  const auto pending = process_.pending_signals();
  const bool is_continued = pending && std::ranges::count(*pending, SIGCONT) > 0;
  std::vector<int> signals;
  for (const wire::Signal& signal : taken_) signals.push_back(signal.number());
  std::ranges::copy(dequeued_, std::back_inserter(signals));
  // An old SIGCONT would undo a newer stop, and the other way round.
  const bool is_stopped = pending && std::ranges::any_of(*pending, stops_by_default);
  for (const int signal : signals)
    if (signal == SIGCONT ? !is_stopped : !is_continued || !stops_by_default(signal))
      ::kill(process_.pid(), signal);
  return static_cast<bool>(process_.thread().detach(stop_signal_));
}

// Signals that the task has not seen have come after its end.
void StandIn::end_with(int wait_status) {
  constexpr int kShellsOffset = 128;
  const int signal = WTERMSIG(wait_status) < NSIG ? WTERMSIG(wait_status) : SIGKILL;
  const std::uint64_t status = signal == 0 ? WEXITSTATUS(wait_status) : kShellsOffset + signal;
  if (!process_.aim_at_call(SYS_exit_group, {status})) return;
  static_cast<void>(process_.thread().set_signal_mask(~(signal == 0 ? 0 : signal_bit(signal))));
  if (signal != 0) ::kill(process_.pid(), signal);
  static_cast<void>(process_.thread().detach());
}

/// It must not run on with our instruction in its code.
Result<long> StandIn::call(long number, const FreshProcess::Arguments& arguments) {
  die_with_tracer(true);
  auto result = process_.call(number, arguments);
  for (const int signal : process_.take_signals()) {
    dequeued_.push_back(signal);
    if (ending_signal_ == 0 && ends_at_start(*start_, signal)) ending_signal_ = signal;
  }
  die_with_tracer(false);
  return result;
}

Status StandIn::remove_witness() {
  if (!witness_) return {};
  const pid_t pid = std::exchange(witness_, std::nullopt)->pid();
  witnessed_.clear();
  ::kill(pid, SIGKILL);
  for (int status = 0; ::waitpid(pid, &status, __WALL) == pid && WIFSTOPPED(status);) {
  }
  DROVER_CHECK(call(SYS_wait4, {static_cast<std::uint64_t>(pid), 0, __WALL | WNOHANG}));
  return {};
}

/// Whether a write would neither fail nor wait. poll(2) reports errors whatever it is asked for.
bool StandIn::is_ready_for_output(int fd) {
  constexpr std::uint64_t kWaitMs = 1000;
  const auto is_reported = [&](short events, std::uint64_t wait_ms) {
    const std::uint64_t address = put_on_stack(process_.thread(), packed(pollfd{fd, events, 0}));
    const auto count = process_.call(SYS_poll, {address, 1, wait_ms});
    return count && *count > 0;
  };
  return is_reported(POLLOUT, kWaitMs) && !is_reported(0, 0);
}

void StandIn::die_with_tracer(bool dies) const {
  dies = dies || ending_signal_ != 0;
  static_cast<void>(
      process_.thread().set_options(PTRACE_O_TRACESYSGOOD | (dies ? PTRACE_O_EXITKILL : 0)));
}

}  // namespace drover::tasks
