#include "migrate/tasks/holder/stand_in.h"

#include <sched.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <thread>

#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "migrate/process_tree.h"

namespace drover::tasks {
namespace {

bool stops_by_default(int signal) { return default_action(signal) == DefaultAction::kStop; }

bool would_die(pid_t pid, int signal) {
  const auto status = ProcStatus::read(pid);
  return status && std::ranges::none_of(std::array{"SigCgt", "SigIgn"}, [&](const char* set) {
           return ((status->hexadecimal(set).value_or(0) >> (signal - 1)) & 1) != 0;
         });
}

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

// Any later entry to the kernel overwrites orig_rax.
bool StandIn::is_fresh() {
  constexpr unsigned kSegmentOf64Bits = 0x33;
  const auto stop = process_.await_stop();
  if (stop && *stop < NSIG) stop_signal_ = *stop;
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
  die_with_tracer(true);
  const auto named =
      witness_->call(SYS_prctl, {PR_SET_NAME, put_on_stack(witness_->thread(), "drover-signals")});
  is_intact_ = named.ok();
  die_with_tracer(!is_intact_);
  return named ? Status{} : named.error();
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
  std::vector<int> of_group;
  if (!pending.empty()) {
    // timeout(1) signals its child, and then its group.
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
    DROVER_CHECK(call(SYS_getpid));
    if (witness_) {
      DROVER_TRY(of_group, witness_->pending_signals());
    }
  }
  const std::vector<int> numbers = process_.take_signals();
  std::vector<wire::Signal> signals;
  for (const int number : numbers) {
    wire::Signal& signal = signals.emplace_back();
    signal.set_number(number);
    if (witness_ && !pending.empty())
      signal.set_target(std::ranges::count(of_group, number) > 0 ? wire::Signal::GROUP
                                                                 : wire::Signal::FIRST_PROCESS);
    taken_.push_back(signal);
  }
  if (std::ranges::any_of(numbers, stops_by_default)) return stopped;
  if (numbers.size() < pending.size()) return refusal("it has got a signal that it blocks");
  if (!of_group.empty()) DROVER_CHECK(remove_witness());
  return signals;
}

std::uint32_t StandIn::terminating_signals() const {
  return std::ranges::count_if(taken_, terminates_by_default, &wire::Signal::number);
}

bool StandIn::is_interrupted() const {
  return std::ranges::any_of(taken_, [](const wire::Signal& signal) {
    return std::ranges::count(std::array{SIGHUP, SIGINT, SIGQUIT, SIGTERM}, signal.number()) > 0;
  });
}

std::optional<int> StandIn::fatal_signal(const wire::Start& start) const {
  const auto pending = process_.pending_signals();
  if (!pending) return SIGKILL;
  const std::uint64_t harmless = start.ignored_signals() | start.blocked_signals();
  for (const int signal : *pending)
    if (terminates_by_default(signal) && ((harmless >> (signal - 1)) & 1) == 0) return signal;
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

void StandIn::complain(const std::string& line) {
  const std::uint64_t address = put_on_stack(process_.thread(), line);
  static_cast<void>(process_.call(SYS_write, {STDERR_FILENO, address, line.size()}));
}

void StandIn::postpone_signals(std::chrono::nanoseconds time) {
  if (terminating_signals() > 0)
    postponement_ = std::min<std::chrono::nanoseconds>(time, kMostPostponement);
}

void StandIn::release() {
  if (!is_intact_ || !remove_witness()) return die_with_tracer(true);
  const auto pending = process_.pending_signals();
  const bool is_continued = pending && std::ranges::count(*pending, SIGCONT) > 0;
  const auto postponed =
      postponement_.count() > 0 ? Pidfd::open(process_.pid()) : refusal("none are");
  std::vector<int> signals;
  for (const wire::Signal& signal : taken_)
    if (!postponed || !terminates_by_default(signal.number())) signals.push_back(signal.number());
  std::ranges::copy(process_.take_signals(), std::back_inserter(signals));
  // An old SIGCONT would undo a newer stop, and the other way round.
  const bool is_stopped = pending && std::ranges::any_of(*pending, stops_by_default);
  for (const int signal : signals)
    if (signal == SIGCONT ? !is_stopped : !is_continued || !stops_by_default(signal))
      ::kill(process_.pid(), signal);
  static_cast<void>(process_.thread().detach(stop_signal_));
  if (postponed) send_postponed(*postponed);
}

void StandIn::send_postponed(const Pidfd& process) const {
  const pid_t pid = process_.pid(), group = ::getpgid(pid);
  const auto end = std::chrono::steady_clock::now() + postponement_;
  for (const wire::Signal& signal : taken_) {
    if (!terminates_by_default(signal.number())) continue;
    while (std::chrono::steady_clock::now() < end && would_die(pid, signal.number()))
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    const auto tree = glance_at_trees({pid});
    if (!process.signal(signal.number()) || signal.target() != wire::Signal::GROUP) continue;
    for (const ProcessGlance& one : tree)
      if (one.pid != pid && ::getpgid(one.pid) == group) ::kill(one.pid, signal.number());
  }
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
  die_with_tracer(false);
  return result;
}

Status StandIn::remove_witness() {
  if (!witness_) return {};
  const pid_t pid = std::exchange(witness_, std::nullopt)->pid();
  ::kill(pid, SIGKILL);
  for (int status = 0; ::waitpid(pid, &status, __WALL) == pid && WIFSTOPPED(status);) {
  }
  DROVER_CHECK(call(SYS_wait4, {static_cast<std::uint64_t>(pid), 0, __WALL | WNOHANG}));
  return {};
}

void StandIn::die_with_tracer(bool dies) const {
  static_cast<void>(
      process_.thread().set_options(PTRACE_O_TRACESYSGOOD | (dies ? PTRACE_O_EXITKILL : 0)));
}

}  // namespace drover::tasks
