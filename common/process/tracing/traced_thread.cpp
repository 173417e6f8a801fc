#include "common/process/tracing/traced_thread.h"

#include <elf.h>
#include <sched.h>
#include <sys/ptrace.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <string_view>

#include "common/keepalive.h"
#include "common/process/inner_ids.h"
#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"
#include "common/process/threads/default_action.h"
#include "common/process/threads/extended_state.h"
#include "common/process/tracing/taken_child_signal.h"
#include "common/process/tracing/thaw.h"

namespace drover {
namespace {

// Newer than the libc headers of Debian 12, or hidden by them.
constexpr int kGetSignalMask = 0x420a;
constexpr int kSetSignalMask = 0x420b;
constexpr int kGetRseqConfiguration = 0x420f;

/// A CPU without XSAVE, such as virtual machines get by default, has only the legacy part.
std::uintptr_t set_of_extended_state() {
  return StateFormat::own().has_header() ? NT_X86_XSTATE : NT_PRFPREG;
}

/// While it lives, SIGCHLD waits to be taken instead of being ignored.
class ChildSignalBlocked {
 public:
  ChildSignalBlocked() {
    sigemptyset(&child_);
    sigaddset(&child_, SIGCHLD);
    if (TakenChildSignal::is_noted_here())
      before_ = child_;
    else
      pthread_sigmask(SIG_BLOCK, &child_, &before_);
  }
  ChildSignalBlocked(const ChildSignalBlocked&) = delete;
  ChildSignalBlocked& operator=(const ChildSignalBlocked&) = delete;
  ~ChildSignalBlocked() {
    if (!was_blocked()) pthread_sigmask(SIG_SETMASK, &before_, nullptr);
  }

  bool was_blocked() const { return sigismember(&before_, SIGCHLD) == 1; }
  const sigset_t& child() const { return child_; }

 private:
  sigset_t child_{};
  sigset_t before_{};
};

void give_child_signal_back() {
  if (TakenChildSignal::is_noted_here())
    TakenChildSignal::note();
  else
    raise(SIGCHLD);
}

std::string with_tid(const char* what, pid_t tid) {
  return std::string(what) + " " + std::to_string(tid);
}

/// The union of some sets of signals in /proc/PID/status.
Result<SignalMask> signals_in_status(pid_t pid, std::initializer_list<const char*> keys) {
  DROVER_TRY(const ProcStatus status, ProcStatus::read(pid));
  SignalMask signals = 0;
  for (const char* key : keys) signals |= status.hexadecimal(key).value_or(0);
  return signals;
}

}  // namespace

Stop Stop::from_wait_status(int status) {
  Stop stop;
  stop.wait_status = status;
  if (WIFEXITED(status)) {
    stop.kind = Kind::kExited;
    return stop;
  }
  if (WIFSIGNALED(status)) {
    stop.kind = Kind::kKilled;
    stop.signal = WTERMSIG(status);
    return stop;
  }
  stop.signal = WSTOPSIG(status);
  stop.event = status >> 16;
  if (stop.event == PTRACE_EVENT_STOP) {
    stop.kind = stop.signal == SIGTRAP ? Kind::kInterrupt : Kind::kGroupStop;
  } else if (stop.event != 0) {
    stop.kind = Kind::kEvent;
  } else if (stop.signal == (SIGTRAP | 0x80)) {
    stop.kind = Kind::kSyscall;
  } else {
    stop.kind = Kind::kSignal;
  }
  return stop;
}

Status TracedThread::request(int what, const char* name, std::uintptr_t address, auto data) const {
  if (ptrace(static_cast<__ptrace_request>(what), tid_, address, std::uintptr_t(data)) < 0)
    return errno_error(with_tid(name, tid_));
  return {};
}

Result<TracedThread> TracedThread::seize(pid_t tid, unsigned long options) {
  TracedThread thread(tid);
  DROVER_CHECK(thread.request(PTRACE_SEIZE, "seize", 0, options));
  return thread;
}

Status TracedThread::interrupt() const { return request(PTRACE_INTERRUPT, "interrupt", 0, 0); }

Result<Stop> TracedThread::wait() const {
  int status = 0;
  while (waitpid(tid_, &status, __WALL) < 0) {
    if (errno != EINTR) return errno_error(with_tid("wait for", tid_));
  }
  return Stop::from_wait_status(status);
}

// Every stop sends us SIGCHLD, if it is blocked: sigtimedwait is how to wait with a limit. What it
// takes may have told of another thread, for which the caller watches by a descriptor, say.
template <class Poll>
Result<std::optional<Stop>> TracedThread::poll_until(std::chrono::steady_clock::time_point deadline,
                                                     Poll poll) {
  constexpr timespec kPause{0, 10'000'000};
  // No sched_yield for the thread's sake: it gives a whole time slice to those that compute.
  const ChildSignalBlocked blocked;
  for (bool taken = false;;) {
    Result<std::optional<Stop>> stop = poll();
    if (!stop || *stop || std::chrono::steady_clock::now() >= deadline) {
      if (taken) give_child_signal_back();
      keep_alive();  // hundreds of threads may each stop at once, many times
      return stop;
    }
    if (sigtimedwait(&blocked.child(), nullptr, &kPause) == SIGCHLD) {
      taken = true;
    } else {
      keep_alive();
      DROVER_TRY(const auto frozen, ThawWaiter::wait());
      deadline += frozen;
    }
  }
}

Result<Stop> TracedThread::wait_for_stop() const {
  return wait_patiently([this] { return poll(); });
}

Result<Stop> TracedThread::wait_while_held() const {
  return wait_patiently([this] { return poll_while_held(); });
}

Result<Stop> TracedThread::wait_patiently(
    const std::function<Result<std::optional<Stop>>()>& look) const {
  for (auto waited = kStopPatience;; waited += kStopPatience) {
    DROVER_TRY(const auto stop, poll_until(std::chrono::steady_clock::now() + kStopPatience, look));
    if (stop) return *stop;
    const auto state = thread_state(tid_);
    if (!state || *state != 'R') return does_not_stop();
    if (waited >= kCpuPatience)
      return try_again("process " + std::to_string(tid_) + " does not stop: it gets no CPU time");
  }
}

Result<std::optional<Stop>> TracedThread::wait_within(std::chrono::milliseconds patience) const {
  return poll_until(std::chrono::steady_clock::now() + patience, [this] { return poll(); });
}

Error TracedThread::does_not_stop() const {
  return try_again("process " + std::to_string(tid_) +
                   " does not stop: it is in uninterruptible sleep");
}

Result<std::optional<Stop>> TracedThread::poll_while_held() const {
  siginfo_t info{};
  const auto id = static_cast<id_t>(tid_);
  if (waitid(P_PID, id, &info, WEXITED | WSTOPPED | WNOHANG | WNOWAIT | __WALL) != 0) {
    return errno_error(with_tid("wait for", tid_));
  }
  if (info.si_pid == 0) return std::optional<Stop>{};
  if (info.si_code == CLD_EXITED || info.si_code == CLD_KILLED || info.si_code == CLD_DUMPED) {
    return process_gone("the process exited while it was stopped");
  }
  return poll();
}

Result<std::optional<Stop>> TracedThread::poll() const {
  int status = 0;
  const pid_t got = waitpid(tid_, &status, __WALL | WNOHANG);
  if (got < 0) return errno_error(with_tid("wait for", tid_));
  if (got == 0) return std::optional<Stop>{};
  return std::optional<Stop>{Stop::from_wait_status(status)};
}

Result<Registers> TracedThread::registers() const {
  Registers r{};
  DROVER_CHECK(read_registers(r));
  // To the kernel the number of a call is an int (do_syscall_64), whatever stands above that.
  r.orig_rax = static_cast<std::uint64_t>(std::int64_t{static_cast<std::int32_t>(r.orig_rax)});
  return r;
}

Status TracedThread::read_registers(Registers& r) const {
  return request(PTRACE_GETREGS, "get registers of", 0, &r);
}

Status TracedThread::set_registers(const Registers& r) const {
  return request(PTRACE_SETREGS, "set registers of", 0, &r);
}

Result<long> TracedThread::peek(ForeignAddress address) const {
  errno = 0;
  const long word = ptrace(PTRACE_PEEKTEXT, tid_, address.value(), nullptr);
  return errno == 0 ? Result<long>(word) : errno_error(with_tid("read the memory of", tid_));
}

Status TracedThread::poke(ForeignAddress address, long word) const {
  return request(PTRACE_POKETEXT, "write the memory of", address.value(), word);
}

Result<Bytes> TracedThread::extended_state() const {
  std::array<std::byte, StateFormat::kMostSize> state;
  iovec io{state.data(), state.size()};
  DROVER_CHECK(request(PTRACE_GETREGSET, "get extended state of", set_of_extended_state(), &io));
  return Bytes(state.data(), state.data() + io.iov_len);
}

Status TracedThread::set_extended_state(ByteView state) const {
  iovec io{const_cast<std::byte*>(state.data()), state.size()};
  return request(PTRACE_SETREGSET, "set extended state of", set_of_extended_state(), &io);
}

Result<SignalMask> TracedThread::signal_mask() const {
  SignalMask mask = 0;
  DROVER_CHECK(request(kGetSignalMask, "get signal mask of", sizeof mask, &mask));
  return mask;
}

Status TracedThread::set_signal_mask(SignalMask mask) const {
  return request(kSetSignalMask, "set signal mask of", sizeof mask, &mask);
}

Result<std::vector<siginfo_t>> TracedThread::shared_pending_signals() const {
  return queued_signals(PTRACE_PEEKSIGINFO_SHARED);
}

long TracedThread::peek_signals(std::uint32_t flags, std::uint64_t first,
                                std::span<siginfo_t> into) const {
  __ptrace_peeksiginfo_args from{first, flags, static_cast<std::int32_t>(into.size())};
  return ptrace(PTRACE_PEEKSIGINFO, tid_, &from, into.data());
}

Result<std::vector<siginfo_t>> TracedThread::queued_signals(std::uint32_t flags) const {
  constexpr int kAtOnce = 16;
  std::vector<siginfo_t> all;
  for (;;) {
    std::array<siginfo_t, kAtOnce> some{};
    const long n = peek_signals(flags, all.size(), some);
    if (n < 0) return errno_error(with_tid("read the pending signals of", tid_));
    all.insert(all.end(), some.begin(), some.begin() + n);
    if (n < kAtOnce) return all;
    keep_alive();
  }
}

bool TracedThread::may_have_queued_signals() const {
  std::array<siginfo_t, 1> first{};
  return peek_signals(0, 0, first) != 0 || peek_signals(PTRACE_PEEKSIGINFO_SHARED, 0, first) != 0;
}

Result<siginfo_t> TracedThread::signal_info() const {
  siginfo_t info{};
  DROVER_CHECK(request(PTRACE_GETSIGINFO, "get signal information of", 0, &info));
  return info;
}

Status TracedThread::set_signal_info(const siginfo_t& info) const {
  return request(PTRACE_SETSIGINFO, "set signal information of", 0, &info);
}

Result<RseqRegistration> TracedThread::rseq() const {
  RseqRegistration r;
  const Status told = request(kGetRseqConfiguration, "get rseq registration of", sizeof r, &r);
  if (!told && told.error().code == EIO)
    return refusal("this kernel does not report restartable sequences (rseq)");
  if (!told) return told.error();
  return r;
}

Result<unsigned long> TracedThread::event_message() const {
  unsigned long message = 0;
  DROVER_CHECK(request(PTRACE_GETEVENTMSG, "PTRACE_GETEVENTMSG", 0, &message));
  return message;
}

Status TracedThread::set_options(unsigned long options) const {
  return request(PTRACE_SETOPTIONS, "set ptrace options of", 0, options);
}

// A sender in an outer namespace has the pid 0 (pid_namespaces(7)).
bool TracedThread::is_void_stop(int signal) const {
  if (signal != SIGSTOP || InnerIds::of(tid()).pid != 1) return false;
  const auto info = signal_info();
  return info && info->si_code <= 0 && info->si_pid != 0;
}

Status TracedThread::resume_with(int signal) const {
  return request(PTRACE_CONT, "resume", 0, signal);
}

Status TracedThread::resume_to_syscall(int signal) const {
  return request(PTRACE_SYSCALL, "resume", 0, signal);
}

Result<bool> TracedThread::begins_call() const {
  __ptrace_syscall_info info{};
  if (ptrace(PTRACE_GET_SYSCALL_INFO, tid_, sizeof info, &info) < 0)
    return errno_error("get system call information of thread " + std::to_string(tid_));
  return info.op == PTRACE_SYSCALL_INFO_ENTRY;
}

Result<std::optional<Stop>> TracedThread::enter_call() const {
  DROVER_TRY(const SignalMask mask, signal_mask());
  DROVER_CHECK(set_signal_mask(kAllSignals));
  DROVER_CHECK(resume_to_syscall());
  DROVER_TRY(const Stop stop, wait_for_stop());
  if (!stop.gone()) DROVER_CHECK(set_signal_mask(mask));
  if (stop.kind == Stop::Kind::kSyscall) return std::optional<Stop>();
  return std::optional(stop);
}

Result<std::optional<Stop>> TracedThread::go_on_in_call() const {
  DROVER_TRY(const Registers r, registers());
  if (is_in_call(r)) {
    DROVER_TRY(const auto other_stop, enter_call());
    if (other_stop) return other_stop;
  }
  DROVER_CHECK(resume());
  return std::optional<Stop>();
}

Status TracedThread::step(int signal) const {
  return request(PTRACE_SINGLESTEP, "step", 0, signal);
}

Status TracedThread::resume_without_calls() const { return request(PTRACE_SYSEMU, "resume", 0, 0); }

Status TracedThread::step_without_calls() const {
  return request(PTRACE_SYSEMU_SINGLESTEP, "step", 0, 0);
}

Status TracedThread::listen() const { return request(PTRACE_LISTEN, "listen to", 0, 0); }

Status TracedThread::detach(int signal) { return request(PTRACE_DETACH, "detach from", 0, signal); }

Status TracedThread::detach_at(const Stop& stop) {
  if (stop.gone()) return {};
  return detach(stop.kind == Stop::Kind::kSignal ? stop.signal : 0);
}

Result<SignalMask> pending_signals(pid_t pid) {
  return signals_in_status(pid, {"SigPnd", "ShdPnd"});
}

Result<SignalMask> blocked_signals(pid_t pid) { return signals_in_status(pid, {"SigBlk"}); }

Result<SignalMask> caught_signals(pid_t pid) { return signals_in_status(pid, {"SigCgt"}); }

Result<SignalMask> interrupting_signals(pid_t tid, SignalMask signals) {
  if (signals == 0) return signals;
  DROVER_TRY(const SignalMask unheard, signals_in_status(tid, {"SigBlk", "SigIgn"}));
  DROVER_TRY(SignalMask effective, caught_signals(tid));
  for (int signal = 1; signal < NSIG; ++signal)
    if (default_action(signal) != DefaultAction::kIgnore) effective |= signal_bit(signal);
  return signals & effective & ~unheard;
}

Result<bool> step_would_show(pid_t tid) {
  DROVER_TRY(const SignalMask signals, signals_in_status(tid, {"SigPnd", "ShdPnd", "SigIgn"}));
  return (signals & signal_bit(SIGTRAP)) != 0;
}

Result<bool> fault_waits(pid_t tid) {
  constexpr SignalMask kFaults = signal_bit(SIGSEGV) | signal_bit(SIGBUS) | signal_bit(SIGILL) |
                                 signal_bit(SIGTRAP) | signal_bit(SIGFPE) | signal_bit(SIGSYS);
  // Usually it is stopped and no signal is queued, which is far cheaper to ask than /proc.
  const TracedThread thread = TracedThread::born_traced(tid);
  if (!thread.may_have_queued_signals()) return false;
  DROVER_TRY(const SignalMask pending, pending_signals(tid));
  if ((pending & kFaults) == 0) return false;
  DROVER_TRY(const SignalMask mask, blocked_signals(tid));
  return (pending & kFaults & ~mask) != 0;
}

Result<char> thread_state(pid_t tid) {
  DROVER_TRY(const ProcStatus status, ProcStatus::read(tid));
  const std::string_view state = status.line("State").value_or("");
  if (state.empty()) return unexpected_state("cannot parse the status file of a thread");
  return state.front();
}

bool stops_by_default(pid_t pid, int signal) {
  if (signal == SIGSTOP) return true;
  if (signal != SIGTSTP && signal != SIGTTIN && signal != SIGTTOU) return false;
  const auto own_action = signals_in_status(pid, {"SigIgn", "SigCgt"});
  return own_action && (*own_action & signal_bit(signal)) == 0;
}

}  // namespace drover
