#include "migrate/tasks/sandbox/task_tracer.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/ptrace.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <climits>

#include "common/exceptions.h"
#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "common/process/tracing/traced_thread.h"
#include "common/signal_set.h"
#include "common/text.h"
#include "migrate/tasks/interrupted_wait.h"
#include "migrate/tasks/sandbox/code_names.h"
#include "migrate/tasks/sandbox/launcher.h"
#include "migrate/tasks/sandbox/task_threads.h"

namespace drover::tasks {
namespace {

/// A traced thread is woken even by a signal that it ignores, which cuts short a write to a pipe.
bool may_have_shortened_write(const TracedThread& thread, int signal) {
  Registers registers{};
  if (!thread.read_registers(registers)) return false;
  const bool is_short = registers.orig_rax == SYS_write && registers.rax < registers.rdx;
  const bool may_be =
      registers.orig_rax == SYS_writev && static_cast<long>(registers.rax) >= PIPE_BUF;
  if (!is_short && !may_be) return false;
  const auto status = ProcStatus::read(thread.tid(), kOwnProc);
  const auto has = [&](const char* set) {
    return status && ((status->hexadecimal(set).value_or(0) >> (signal - 1)) & 1) != 0;
  };
  return has("SigIgn") || (!has("SigCgt") && !terminates_by_default(signal));
}

/// Its sender has no pid in the task's namespace (pid_namespaces(7)).
bool is_signal_of_node(const siginfo_t& info) {
  return info.si_pid == 0 &&
         (info.si_code == SI_USER || info.si_code == SI_TKILL || info.si_code == SI_QUEUE);
}

/// It comes from a timer, or from a process that may have waited with a timeout. Those of init are
/// home's, and SIGPIPE only looks as if a process had sent it.
bool may_enforce_time_limit(const siginfo_t& info) {
  const int signal = info.si_signo;
  if (signal == 0 || default_action(signal) != DefaultAction::kTerminate || signal == SIGPIPE)
    return false;
  return signal == SIGALRM || info.si_code == SI_TIMER ||
         (info.si_code == SI_USER && info.si_pid != 1);
}

bool makes_parents(pid_t process) {
  const auto words = split_words(read_kernel_text(fmt::format("{}/{}/cmdline", kOwnProc, process)),
                                 std::string_view("\0", 1));
  const std::string program = words.empty() ? "" : words[0].substr(words[0].rfind('/') + 1);
  return exceptions::kMakeParents.has_program(program) ||
         (program == exceptions::kMakeParents.mark &&
          std::ranges::any_of(words, [](const std::string& word) {
            return word == "--parents" || (word.starts_with('-') && !word.starts_with("--") &&
                                           word.find('p') != std::string::npos);
          }));
}

/// Whether it is a recipe, or has inherited the jobserver of a build further up.
bool is_part_of_build(const wire::Start& start) {
  return start.is_recipe() || !start.jobserver_fifo().empty() ||
         std::ranges::count(start.streams(), wire::Stream::JOBSERVER, &wire::Stream::kind) > 0;
}

/// Home knows a parent of tasks by its command name, which a script has, too. Under another name a
/// build tool still needs the tokens that only home has.
MaybeDiscard check_nesting(const wire::Start& start, pid_t process) {
  if (!is_part_of_build(start)) return std::nullopt;
  const auto stat = ProcStat::read(process, kOwnProc);
  for (const std::string& name : {stat ? stat->command() : "", executable_name(process)})
    if (std::ranges::count(start.build_tool_names(), name) > 0 &&
        !exceptions::kNoJobserver.note_if(exceptions::kNoJobserver.has_program(name)))
      return discard_for(wire::NESTED, "it runs the build tool " + name);
  return std::nullopt;
}

wire::Delivery::Disposition disposition_of(const wire::Signal& signal, pid_t first) {
  const auto has = [&](pid_t process, const char* set) {
    const auto status = ProcStatus::read(process, kOwnProc);
    return status && (status->hexadecimal(set).value_or(0) & signal_bit(signal.number())) != 0;
  };
  if (signal.target() != wire::Signal::FIRST_PROCESS)
    for (const pid_t process : task_processes())
      if (process != first && !has(process, "SigIgn")) return wire::Delivery::OTHER;
  if (has(first, "SigIgn")) return wire::Delivery::IGNORED;
  return has(first, "SigCgt") ? wire::Delivery::HANDLED : wire::Delivery::OTHER;
}

}  // namespace

Status TaskTracer::seize(pid_t first) {
  constexpr long kOptions = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACESECCOMP | PTRACE_O_TRACEEXEC |
                            PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE |
                            PTRACE_O_EXITKILL;
  if (!TracedThread::seize(first, kOptions)) return errno_error("ptrace");
  return {};
}

wire::Outcome TaskTracer::run() {
  wire::Outcome outcome;
  if (const MaybeDiscard discard = follow()) *outcome.mutable_discard() = *discard;
  outcome.set_wait_status(wait_status_.value_or(0));
  outcome.set_signals(signals_);
  outcome.set_exceptions(applied_exceptions);
  outcome.set_cpu_ns(reaped_cpu_ns());
  outcome.set_system_ns(reaped_system_ns());
  outcome.set_peak_bytes(reaped_peak_bytes());
  return outcome;
}

MaybeDiscard TaskTracer::follow() {
  using Clock = std::chrono::steady_clock;
  // A signal to the group may end the first process before the others.
  constexpr int kSamplesForTheRest = 10;
  const sigset_t child = signal_set({SIGCHLD});
  change_signal_mask(SIG_BLOCK, child);
  const OwnedFd stops(::signalfd(-1, &child, SFD_NONBLOCK));
  auto due = Clock::now() + kSamplePeriod;
  for (int late_samples = 0;;) {
    int status = 0;
    const pid_t thread = ::waitpid(-1, &status, WNOHANG | __WALL);
    if (thread < 0) return std::nullopt;
    if (thread > 0) {
      if (auto end = WIFSTOPPED(status) ? take_stop(thread, status) : take_end(thread, status))
        return end;
    } else if (wait_status_ && late_samples > (signals_ == 0 ? 1 : kSamplesForTheRest)) {
      return discard_for(wire::PROCESS, "it leaves a process behind");
    }
    if (Clock::now() >= due) {
      wire::FromInit message;
      (*message.mutable_sample() = sample_threads()).set_traced_calls(calls_.count());
      send_local(server_, message);
      due = Clock::now() + kSamplePeriod;
      late_samples += wait_status_ ? 1 : 0;
    }
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(due - Clock::now()).count();
    std::array<pollfd, 2> waits{{{stops.get(), POLLIN, 0}, {server_.fd(), POLLIN, 0}}};
    ::poll(waits.data(), waits.size(), thread > 0 ? 0 : std::max<int>(left, 0));
    if (signalfd_siginfo info; waits[0].revents != 0 && ::read(stops.get(), &info, sizeof info) < 0)
      continue;
    if (waits[1].revents == 0) continue;
    const auto order = receive_local<wire::ToInit>(server_);
    if (!order) return discard_for(wire::RECALLED, "it has been abandoned");
    if (auto end = deliver(order->signal())) return end;
  }
}

MaybeDiscard TaskTracer::take_stop(pid_t thread, int wait_status) {
  const auto traced = TracedThread::born_traced(thread);
  const int event = wait_status >> 16;
  int signal = event == 0 ? WSTOPSIG(wait_status) : 0;
  if (event == PTRACE_EVENT_SECCOMP) {
    if (auto discard = take_call(thread)) return discard;
    if (calls_.awaits_result()) return static_cast<void>(traced.resume_to_syscall()), std::nullopt;
  } else if (signal == (SIGTRAP | 0x80)) {
    if (auto discard = calls_.take_result(thread)) return discard;
    signal = 0;
  } else if (event == PTRACE_EVENT_EXEC) {
    if (auto discard = take_exec(thread)) return discard;
  } else if (event != 0 && event <= PTRACE_EVENT_CLONE) {
    if (++threads_ > kPidsOfTask) return discard_for(wire::SIZE, "it has too many threads");
  } else if (event == PTRACE_EVENT_STOP) {
    if (WSTOPSIG(wait_status) != SIGTRAP)
      return discard_for(wire::SIGNAL, "one of its processes has been stopped");
    hide_interruption(traced);
  } else if (signal == SIGSEGV && processor_.answer_cpuid(thread)) {
    signal = 0;
  } else if (signal == SIGILL && processor_.differs()) {
    return discard_for(wire::NODE, "it uses an instruction that the node's CPU lacks");
  } else if (signal != 0) {
    const auto info = traced.signal_info();
    if (info && is_signal_of_node(*info))
      return discard_for(wire::NODE, "it was signaled on the node");
    if (info && may_enforce_time_limit(*info)) tell_of_timeout();
    if (may_have_shortened_write(traced, signal))
      return discard_for(wire::SIGNAL, "an ignored signal has interrupted a write");
    hide_interruption(traced);
  }
  static_cast<void>(traced.resume_with(signal));
  return std::nullopt;
}

MaybeDiscard TaskTracer::take_call(pid_t thread) {
  const bool led_group = calls_.leads_group();
  MaybeDiscard discard = calls_.take(thread);
  if (calls_.leads_group() != led_group) {
    wire::FromInit message;
    message.set_leads_group(true);
    send_local(server_, message);
  }
  return discard;
}

MaybeDiscard TaskTracer::take_exec(pid_t process) {
  if (const Status shown = processor_.show_to(process); !shown)
    return discard_for(has_executed_ ? wire::CALL : wire::NODE, shown.error().message());
  has_executed_ = true;
  if (auto discard = check_nesting(start_, process)) return discard;
  calls_.forget(process);
  if (exceptions::kMakeParents.note_if(makes_parents(process))) {
    wire::FromInit message;
    message.set_makes_parents(process);
    send_local(server_, message);
  }
  return std::nullopt;
}

// A crash may be the node's or the view's doing, and is to leave its core at home. Whether an exit
// status is believed is up to home (kinds/failures.h).
MaybeDiscard TaskTracer::take_end(pid_t thread, int wait_status) {
  const int signal = WIFSIGNALED(wait_status) ? WTERMSIG(wait_status) : 0;
  const bool is_first = thread == start_.pid();
  --threads_;
  calls_.forget(thread);
  if (is_first) wait_status_ = wait_status;
  if (signal != 0 &&
      ((is_first && signals_ == 0) || default_action(signal) == DefaultAction::kCore ||
       (signal == SIGKILL && !calls_.has_killed())))
    return discard_for(wire::STATUS, fmt::format("a process was killed by signal {}", signal));
  // An exec ends the other threads, such as a sanitizer's, before it is reported (ptrace(2)).
  if (is_first && !has_executed_)
    return discard_for(wire::STATUS, Error(WEXITSTATUS(wait_status), "it cannot start").message());
  if (signal == SIGKILL) tell_of_timeout();
  return std::nullopt;
}

MaybeDiscard TaskTracer::deliver(const wire::Signal& signal) {
  const bool terminates = terminates_by_default(signal.number());
  const auto disposition =
      terminates ? disposition_of(signal, start_.pid()) : wire::Delivery::OTHER;
  const bool is_unclear = signal.target() == wire::Signal::UNKNOWN &&
                          disposition == wire::Delivery::OTHER && task_processes().size() > 1;
  if (terminates && (is_unclear || !has_executed_))
    return discard_for(wire::SIGNAL, "it was signaled as it began");
  const pid_t group = calls_.leads_group() ? start_.pid() : 0;
  ::kill(signal.target() == wire::Signal::GROUP ? -group : start_.pid(), signal.number());
  signals_ += terminates ? 1 : 0;
  wire::FromInit message;
  message.mutable_delivery()->set_signal(signal.number());
  message.mutable_delivery()->set_disposition(disposition);
  send_local(server_, message);
  return std::nullopt;
}

void TaskTracer::tell_of_timeout() {
  wire::FromInit message;
  message.set_timed_out(true);
  send_local(server_, message);
}

}  // namespace drover::tasks
