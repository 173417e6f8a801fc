#include "remote-syscall/guest/supervisor/thread_supervisor.h"

#include <linux/audit.h>
#include <linux/futex.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstdint>
#include <utility>

#include "common/process/injection/injection.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"
#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {
namespace {

/// A futex in memory that stays home is waited for and woken in P. One that has a second one may
/// have it in memory that is here, and is left to home, as is all else.
bool is_futex_in_p(const Body& body, int number, const CallArguments& arguments) {
  const int operation = static_cast<int>(arguments[1]) & FUTEX_CMD_MASK;
  const bool has_second =
      operation == FUTEX_REQUEUE || operation == FUTEX_CMP_REQUEUE || operation == FUTEX_WAKE_OP;
  const ForeignAddress word(arguments[0]);
  return number == SYS_futex && !has_second && body.has_at_home({word, word + 1});
}

ForeignRange pages_to_unmap(const CallArguments& a) {
  const std::uint64_t length = (a[1] + kPageSize - 1) / kPageSize * kPageSize;
  return {ForeignAddress(a[0]), ForeignAddress(a[0] + length)};
}

}  // namespace

ThreadSupervisor::ThreadSupervisor(Body& body, BodyThread& thread, SecureChannel& channel,
                                   CpuWatch& cpu, Shortcuts& shortcuts)
    : body_(body),
      thread_(thread),
      cpu_(cpu),
      shortcuts_(shortcuts),
      home_(thread, channel, shortcuts),
      notification_(body, thread, state_),
      mirror_(body, thread, state_, home_, cpu),
      signals_(body, thread, state_, home_, mirror_),
      restart_(body, thread),
      access_(body, thread, state_, home_),
      untimed_(body, thread),
      stops_(body, thread, state_, home_, mirror_, signals_, restart_, access_, untimed_),
      control_(body, thread, state_, home_, notification_, signals_, restart_, stops_),
      call_(body, thread, state_, home_, cpu, restart_),
      interruption_(state_, notification_, signals_, restart_, stops_, control_, call_),
      creator_(body, thread, state_, home_, control_, call_),
      vfork_(body, thread, state_, home_, stops_, control_, call_),
      fork_(body, thread, state_, home_, control_, call_),
      mapper_(body, thread, state_, home_, control_, call_) {}

Status ThreadSupervisor::dispatch(const seccomp_notif& notification) {
  notification_.begin(notification);
  sleeps_.on_call(thread_.thread.tid());
  // These have been looked at before: a child's calls, an exit that is made again after a thaw, and
  // a replay's wait.
  if (has_child() || state_.leaving() || waits_untimed()) return notification_.let_through();
  if (state_.exiting()) return {};
  DROVER_CHECK(begin_call(notification));
  // Only now, while the call is on its way home.
  const bool awaits_reply = state_.waits_in_kernel() || state_.is(RunState::kInMaskChange);
  return awaits_reply ? control_.hold_in_call() : Status{};
}

Status ThreadSupervisor::begin_call(const seccomp_notif& notification) {
  const std::optional<int> hooked = body_.vdso_hooks.call_of(notification.data);
  const int number = hooked.value_or(notification.data.nr);
  constexpr int kX32Bit = 0x40000000;
  // A signal that was sent before the call is taken before it: the call begins after that.
  DROVER_TRY(const bool signal_first, signals_.has_deliverable());
  if (signal_first) return notification_.answer(restart_.if_signalled());
  if (notification.data.arch != AUDIT_ARCH_X86_64 || (number & kX32Bit) != 0) {
    return control_.need_home(number);
  }
  const CallArguments arguments = notified_arguments(notification.data);
  if (!passes(body_.own_filters, number, arguments)) {
    const ShortAnswer result = result_of_denied(body_.own_filters, number, arguments);
    return result ? answer_here(*result) : control_.need_home(number);
  }
  if (is_about_guards(number, arguments))
    return admit_guards(body_, arguments) ? notification_.let_through()
                                          : control_.need_home(number);
  // The rest of a sleep waits in P; that of a wait for a futex in the body itself.
  if (number == SYS_restart_syscall && !restart_.sleeps_at_home())
    return notification_.let_through();
  if (home_.protocol() >= kFirstWithShortcuts && restart_.begins_local_sleep(notification.data) &&
      (body_.journal == nullptr || !body_.journal->sleeps_at_home({number, arguments, thread_}))) {
    shortcuts_.count(number);
    sleeps_.note_sleep();
    return notification_.let_through();
  }
  if (is_about_cpu_numbers(body_, number)) {
    const ShortAnswer result = answer_cpu_numbers(body_, thread_, number, arguments);
    return result ? answer_here(*result) : control_.need_home(number);
  }
  const CallClass call_class = classify_call(number, arguments, body_.home_pid);
  if (hooked && call_class == CallClass::kLocal) return read_clock(number, arguments);
  if ((call_class == CallClass::kLocal || call_class == CallClass::kBoth) &&
      is_about_different_memory(body_, number, arguments)) {
    if (can_unmap_in_p(number, arguments)) return unmap_in_p(arguments);
    return is_futex_in_p(body_, number, arguments) ? forward(number, arguments)
                                                   : control_.need_home(number);
  }
  switch (call_class) {
    case CallClass::kForwarded:
    case CallClass::kFollowed:
      return forward(number, arguments);
    case CallClass::kBoth:
      return mediate(number, arguments);
    case CallClass::kExit:
      return end(number, arguments);
    case CallClass::kLocal:
      return execute_here(notification.data);
    case CallClass::kServed:
      if (is_clone(number)) return clone(number, arguments);
      if (mapper_.needs_no_round_trip(arguments)) shortcuts_.count(number);
      return mapper_.begin(arguments);
    case CallClass::kComeHome:
      return is_exec(number) ? exec(number, arguments) : control_.need_home(number);
  }
  return control_.need_home(number);
}

// If the result cannot be written, the vDSO itself is to come upon that.
Status ThreadSupervisor::read_clock(int number, const CallArguments& arguments) {
  const ShortAnswer result = answer_clock(body_, {number, arguments, thread_});
  wants_clocks_unhooked_ =
      !result || (!body_.journal->is_replay() && !body_.vdso_hooks.admit_reading());
  if (result) return answer_here(*result);
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  DROVER_CHECK(body_.vdso_hooks.lead_out(thread_.thread, body_.memory));
  return control_.run();
}

Status ThreadSupervisor::execute_here(const seccomp_data& call) {
  const CallArguments arguments = notified_arguments(call);
  if (is_recorded_clock(call)) return read_clock(call.nr, arguments);
  // The filter cannot be made to let these pass, and each takes ten times as long as at home.
  if (reads_node_clock(body_, call.nr, arguments) && !unrecorded_clocks_.admit())
    return control_.need_home(call.nr);
  if (call.nr != SYS_getrandom || body_.journal == nullptr) return notification_.let_through();
  if (const auto* parameters = body_.vdso_hooks.parameters_asked_by(call))
    return answer_here(
        body_.memory.write_as_process(ForeignAddress(arguments[3]), *parameters) ? 0 : -EFAULT);
  wants_clocks_unhooked_ = !body_.journal->is_replay() && !body_.vdso_hooks.admit_random(call);
  DROVER_TRY(const ShortAnswer result, answer_random(body_, {call.nr, arguments, thread_}));
  return result ? answer_here(*result) : notification_.let_through();
}

bool ThreadSupervisor::is_recorded_clock(const seccomp_data& call) const {
  return body_.vdso_hooks.has_clocks() &&
         reads_node_clock(body_, call.nr, notified_arguments(call));
}

Status ThreadSupervisor::answer_here(std::int64_t result) {
  restart_.note(result);
  DROVER_CHECK(control_.hold_in_call());
  return state_.gone() ? Status{} : notification_.answer(result);
}

bool ThreadSupervisor::is_journaled(const seccomp_data& call) const {
  if (has_child() || state_.leaving() || state_.exiting() || waits_untimed()) return false;
  const CallArguments arguments = notified_arguments(call);
  if (const auto hooked = body_.vdso_hooks.call_of(call)) return hooked != SYS_getcpu;
  if (!passes(body_.own_filters, call.nr, arguments) || is_about_guards(call.nr, arguments))
    return false;
  if (is_recorded_random(call.nr, arguments))
    return body_.vdso_hooks.parameters_asked_by(call) == nullptr;
  if (is_recorded_clock(call)) return true;
  if (call.nr == SYS_restart_syscall) return restart_.sleeps_at_home();
  if (!restart_.is_restarted() && LocalSleep::of_call(body_, call))
    return body_.journal->sleeps_at_home({call.nr, arguments, thread_});
  const CallClass call_class = classify_call(call.nr, arguments, body_.home_pid);
  if (call_class == CallClass::kLocal) return is_futex_in_p(body_, call.nr, arguments);
  return call_class != CallClass::kBoth;
}

Status ThreadSupervisor::put_back(const seccomp_notif& notification) {
  notification_.begin(notification);
  DROVER_CHECK(control_.stop_in_call(restart_.if_signalled()));
  return state_.gone() ? Status{} : control_.run();
}

std::optional<CallTimeout> ThreadSupervisor::timeout_of(const seccomp_data& call) const {
  if (has_child() || waits_untimed() ||
      !passes(body_.own_filters, call.nr, notified_arguments(call)))
    return std::nullopt;
  return timeout_of_call(body_, call);
}

Status ThreadSupervisor::wait_untimed(const seccomp_notif& notification,
                                      UntimedWait::TimeLeft left) {
  DROVER_TRY(const bool signal_first, signals_.has_deliverable());
  if (signal_first) return put_back(notification);
  notification_.begin(notification);
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  state_.enter(RunState::kRunning);
  DROVER_TRY(const std::optional<Stop> other, untimed_.begin(std::move(left)));
  return other ? stops_.on_stop(*other) : Status{};
}

Status ThreadSupervisor::end_untimed_wait(UntimedWait::End end) {
  if (waits_untimed()) DROVER_CHECK(control_.look());
  if (!waits_untimed()) return {};
  DROVER_CHECK(untimed_.interrupt(end));
  DROVER_TRY(const Stop stop, thread_.thread.wait_for_stop());
  return stops_.on_stop(stop);
}

bool ThreadSupervisor::is_settled() const {
  const bool is_plain =
      state_.is(RunState::kRunning) || state_.is(RunState::kGroupStopped) || state_.in_call();
  // A stub of the VdsoHooks may have made that.
  const bool asks_time = state_.in_call() && call_.request().number == SYS_clock_gettime;
  return is_plain && !asks_time && !is_in_reading() && !state_.gone() && !has_child() &&
         !mapper_.is_mapping() && signals_.undelivered().empty();
}

std::optional<LocalSleep::Clock::time_point> ThreadSupervisor::show_for_snapshot(
    Registers& registers) const {
  if (!state_.in_call()) return restart_.show_for_snapshot(registers);
  registers.rax = static_cast<std::uint64_t>(restart_.sleeps_at_home() ? kErestartRestartblock
                                                                       : restart_.if_signalled());
  return std::nullopt;
}

bool ThreadSupervisor::is_in_reading() const {
  return state_.in_call() &&
         subject_of_reading({call_.request().number, arguments_, thread_}, body_.home_pid);
}

bool ThreadSupervisor::may_get_descriptor() const {
  return state_.in_call() && !call_.request().has(CallFlag::kNoEffect | CallFlag::kMakesNoFd);
}

Status ThreadSupervisor::look() {
  DROVER_CHECK(fork_.look());
  return vfork_.has_child() ? vfork_.look() : control_.look();
}

Status ThreadSupervisor::wait_stopped() {
  return std::chrono::steady_clock::now() - call_.sent() < kLongCall ? Status{} : stop_in_call();
}

Status ThreadSupervisor::stop_in_call() {
  if (!state_.waits_in_kernel()) return {};
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  state_.enter(state_.gone() ? RunState::kInCall : RunState::kInCallStopped);
  return {};
}

Status ThreadSupervisor::on_reply(ByteView payload) {
  WireReader r(payload);
  DROVER_TRY(const OutcomeHead head, OutcomeHead::decode(r));
  CallReply reply;
  DROVER_CHECK(reply.decode(r));
  // To a reading of the lost body's.
  if (head.sequence < body_.first_sequence && !call_.is_answered_by(head)) return {};
  if (!state_.in_call() || mapper_.awaits_content() || has_child() || !call_.is_answered_by(head))
    return malformed("unexpected reply to a system call");
  sleeps_.on_return();
  // What is left of its time depends on the moment.
  if (body_.journal != nullptr && (head.end == CallEnd::kHeld || head.end == CallEnd::kDisturbed))
    body_.journal->note_doubt(Doubt::kInterruptedCall);
  if (head.end == CallEnd::kAnswered) return answer_from_ahead();
  if (head.end != CallEnd::kDone || is_news(reply)) DROVER_CHECK(shortcuts_.on_news());
  return finish_call(head.end, std::move(reply));
}

Status ThreadSupervisor::on_child_reply(const ChildReply& message) {
  if (fork_.has_child(message.pid)) return fork_.on_reply(message);
  return vfork_.has_child(message.pid) ? vfork_.on_reply(message) : Status{};
}

bool ThreadSupervisor::is_news(const CallReply& reply) const {
  const CallRequest& call = call_.request();
  if (call.number == SYS_mmap) return reply.result < 0 || (reply.result & kMappedSettled) == 0;
  return !asks_about_itself({call.number, arguments_, thread_}, body_.home_pid);
}

Status ThreadSupervisor::on_mask_set() {
  if (!state_.is(RunState::kInMaskChange))
    return malformed("unexpected reply to a signal mask change");
  state_.enter(RunState::kRunning);
  if (body_.is_freezable) return control_.finish_mask_change();
  DROVER_CHECK(signals_.queue_arrived());
  return notification_.let_through();
}

Status ThreadSupervisor::on_signal(const SignalMessage& message) {
  // Nothing tells at which instruction it comes.
  if (body_.journal != nullptr && !state_.depends_on_home())
    body_.journal->note_doubt(Doubt::kSignal);
  DROVER_CHECK(mirror_.tell_untold());
  return signals_.receive(message);
}

Status ThreadSupervisor::on_own_signal(const siginfo_t& info, bool is_sender) {
  if (is_sender) DROVER_CHECK(control_.hold_in_call());
  DROVER_CHECK(signals_.queue_own(info));
  if (is_sender) notification_.await_firm_wait();
  return {};
}

// Every call that the table describes for home passes here, and here alone it is decided that it
// costs a round trip. One that goes on after an interruption has begun at home, and ends there.
Status ThreadSupervisor::forward(int number, const CallArguments& arguments) {
  const HeldCall held{number, arguments, thread_};
  // Who sleeps gives others time. Only now, for the sleeps of other threads mean nothing to this.
  if (sleeps_.take()) DROVER_CHECK(shortcuts_.on_news());
  if (!restart_.is_restarted()) {
    DROVER_TRY(const ShortAnswer result, shortcuts_.answer(held));
    if (result) return answer_here(*result);
  }
  DROVER_TRY(const bool can_travel, call_.marshal(number, arguments, body_.memory));
  if (!can_travel) return control_.need_home(number);
  arguments_ = arguments;
  DROVER_TRY(const std::uint8_t mode,
             restart_.is_restarted() ? kPlainCall : shortcuts_.ask_ahead(held));
  DROVER_CHECK(shortcuts_.before_forwarding(held));
  return call_.send(mode);
}

// What home has sent may be of no use after all: then it executes the call, which is still new.
Status ThreadSupervisor::answer_from_ahead() {
  const HeldCall held{call_.request().number, arguments_, thread_};
  DROVER_TRY(const ShortAnswer result, shortcuts_.answer_again(held));
  if (result) return return_from_call(*result);
  if (signals_.has_arrived()) return interruption_.end_by_signals(kErestartnointr);
  DROVER_CHECK(shortcuts_.before_forwarding(held));
  return call_.send();
}

// A reading or a poll is in the journal as if it had been answered here.
Result<std::int64_t> ThreadSupervisor::apply_reply(CallEnd end, CallReply reply) {
  if (body_.journal == nullptr || body_.journal->is_replay() || end != CallEnd::kDone ||
      (!is_in_reading() && !PollCall::of(call_.request().number, arguments_)))
    return call_.apply(end, std::move(reply));
  const auto apply = [&]() -> Result<ShortAnswer> {
    DROVER_TRY(const std::int64_t result, call_.apply(end, reply));
    return ShortAnswer(result);
  };
  DROVER_TRY(const ShortAnswer result,
             body_.journal->answer({call_.request().number, arguments_, thread_}, apply));
  return *result;
}

// For kDone this needs the request and a reply to it, but not that the request has been sent.
Status ThreadSupervisor::finish_call(CallEnd end, CallReply reply) {
  const int number = call_.request().number;
  DROVER_TRY(const std::int64_t result, apply_reply(end, std::move(reply)));
  if (end == CallEnd::kGoHome) return control_.need_home(number);
  restart_.note(result);
  switch (end) {
    case CallEnd::kHeld:
      return interruption_.hold(result);
    case CallEnd::kDoneAndHeld:
      return control_.stop_in_call(result);
    case CallEnd::kDisturbed:
      return interruption_.resume(result);
    case CallEnd::kInterrupted:
      return interruption_.end_by_signals(result);
    case CallEnd::kDone:
    case CallEnd::kGoHome:
    case CallEnd::kAnswered:
      break;
  }
  if (interruption_.may_be_by_signals(result)) return interruption_.end_by_signals(result);
  if (asks_for_child(call_.request()) && result > 0)
    return asks_for_fork(call_.request()) ? fork_.begin(result) : vfork_.begin(result);
  const HomeHandler handler = syscall_row(number).handler;
  if (is_clone(number) && result > 0) return creator_.finish(static_cast<std::int32_t>(result));
  if (handler == HomeHandler::kMapFile && result >= 0) return mapper_.on_mapped_at_home(result);
  if (handler == HomeHandler::kUnmapShared && result == 0) return unmap_here();
  return return_from_call(result);
}

Status ThreadSupervisor::return_from_call(std::int64_t result) {
  if (signals_.has_arrived()) {
    DROVER_CHECK(signals_.queue_arrived());
    notification_.await_firm_wait();
  }
  return notification_.answer(result);
}

// A program inherits that SIGTRAP is ignored, but each trap of ours in P ends that
// (force_sig_info_to_task in the kernel's kernel/signal.c).
bool ThreadSupervisor::can_start_programs() const {
  return home_.starts_programs() && body_.actions[SIGTRAP - 1].handler != kSigIgn;
}

Status ThreadSupervisor::clone(int number, const CallArguments& arguments) {
  const auto child = WantedChild::of_call(number, arguments, body_);
  if (!child) return creator_.begin(number, arguments);
  // The copy for a fork is the body's sibling, which pid 1 cannot have (clone(2), CLONE_PARENT).
  if (!can_start_programs() || (child->is_by_fork() && body_.home_pid == 1))
    return control_.need_home(number);
  DROVER_CHECK(shortcuts_.before_forwarding({number, arguments, thread_}));
  return child->is_by_fork() ? fork_.ask(number, *child) : vfork_.ask(number, *child);
}

// If it succeeds, no reply comes and the body is discarded: so nothing may be left here that the
// new program, or others, would get.
Status ThreadSupervisor::exec(int number, const CallArguments& arguments) {
  const bool leaves_nothing = body_.threads.size() == 1 && signals_.undelivered().empty() &&
                              !ends_in_memory_at_home(body_, thread_);
  if (!can_start_programs() || !leaves_nothing) return control_.need_home(number);
  DROVER_CHECK(cpu_.tell());
  DROVER_CHECK(shortcuts_.tell_counts());
  return forward(number, arguments);
}

// munmap(2) of memory that stays home: P unmaps it, then the body unmaps what stands in for it. A
// worker of a pool does that with its semaphores before it exits, and would come home only to end.
// Only one whole mapping, which is how they are unmapped as a rule.
bool ThreadSupervisor::can_unmap_in_p(int number, const CallArguments& arguments) const {
  if (number != SYS_munmap || home_.protocol() < kFirstWithShortcuts) return false;
  const ForeignRange range = pages_to_unmap(arguments);
  return std::ranges::count(body_.stays_home, range) > 0 &&
         std::ranges::none_of(body_.locked, [&](ForeignRange r) { return r.overlaps(range); });
}

Status ThreadSupervisor::unmap_in_p(const CallArguments& arguments) {
  arguments_ = arguments;
  call_.set_plain(SYS_munmap, arguments);
  DROVER_CHECK(shortcuts_.before_forwarding({SYS_munmap, arguments, thread_}));
  return call_.send();
}

// If another thread has unmapped it meanwhile, the place may be something else's by now.
Status ThreadSupervisor::unmap_here() {
  const ForeignRange range = pages_to_unmap(arguments_);
  if (std::erase(body_.stays_home, range) == 0) return return_from_call(0);
  DROVER_CHECK(control_.stop_in_call(0));
  if (state_.gone()) return {};
  DROVER_TRY(Injection injection, Injection::trapping(thread_.thread, body_.scratch));
  DROVER_CHECK(injection.call("munmap", SYS_munmap, {range.start.value(), range.size()}));
  DROVER_CHECK(injection.end());
  return control_.run();
}

// The body's kernel executes these calls, after what they change has been noted.
Status ThreadSupervisor::mediate(int number, const CallArguments& arguments) {
  switch (number) {
    case SYS_rt_sigprocmask:
      DROVER_CHECK(mirror_.on_sigprocmask(arguments));
      if (state_.is(RunState::kInMaskChange)) return {};  // until on_mask_set
      break;
    case SYS_rt_sigreturn: {
      DROVER_TRY(const bool mirrored, mirror_.on_sigreturn());
      if (!mirrored) return control_.need_home(number);
      if (state_.is(RunState::kInMaskChange)) return {};
      break;
    }
    case SYS_rt_sigaction:
      // Each trap of ours makes the body's kernel forget that SIGTRAP is ignored.
      if (static_cast<int>(arguments[0]) == SIGTRAP && arguments[2] != 0 &&
          body_.actions[SIGTRAP - 1].handler == kSigIgn) {
        return control_.need_home(number);
      }
      DROVER_CHECK(mirror_.on_sigaction(arguments));
      break;
    case SYS_set_tid_address:
      thread_.clear_child_tid = arguments[0];
      break;
    default:
      return control_.need_home(number);
  }
  return notification_.let_through();
}

Status ThreadSupervisor::end(int number, const CallArguments& arguments) {
  const bool whole_process = number == SYS_exit_group || body_.threads.size() == 1;
  // A leading thread stays as a zombie until the others have ended: there is no such body.
  if (!whole_process && thread_.home_tid == body_.home_pid) return control_.need_home(number);
  const auto needs_home = [&](const BodyThread& thread) {
    return (whole_process || &thread == &thread_) && ends_in_memory_at_home(body_, thread);
  };
  if (std::ranges::any_of(body_.threads, needs_home)) return control_.need_home(number);
  state_.enter(whole_process ? RunState::kExitingGroup : RunState::kExiting);
  if (!whole_process) thread_.rseq = {};  // its stack may be reused before we see it gone
  if (whole_process) {
    DROVER_CHECK(shortcuts_.on_news());  // home holds no file for it when it has ended
    DROVER_CHECK(cpu_.tell());
    DROVER_CHECK(shortcuts_.tell_counts());
  }
  DROVER_CHECK(home_.send_exit(static_cast<std::int32_t>(arguments[0]), whole_process));
  return whole_process ? Status{} : notification_.let_through();
}

}  // namespace drover
