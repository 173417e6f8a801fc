#include "remote-syscall/guest/supervisor/forwarded_calls.h"

#include <sys/syscall.h>

#include <thread>

#include "common/process/injection/injection.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/guest/journal/timed_call.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"

namespace drover {

// Every call that the table describes for home passes here, and here alone it is decided that it
// costs a round trip. One that goes on after an interruption has begun at home, and ends there.
Status ForwardedCalls::forward(int number, const CallArguments& arguments) {
  const HeldCall held{number, arguments, parts_.thread};
  // Who sleeps gives others time. Only now, for the sleeps of other threads mean nothing to this.
  if (sleeps_.take()) DROVER_CHECK(parts_.shortcuts.on_news());
  if (!parts_.restart.is_restarted()) {
    DROVER_TRY(const ShortAnswer result, parts_.shortcuts.answer(held));
    if (result) return parts_.answer_here(*result);
  }
  DROVER_TRY(const bool can_travel, parts_.call.marshal(number, arguments, parts_.body.memory));
  if (!can_travel) return parts_.control.need_home(number);
  arguments_ = arguments;
  DROVER_TRY(const std::uint8_t mode,
             parts_.restart.is_restarted() ? kPlainCall : parts_.shortcuts.ask_ahead(held));
  DROVER_CHECK(parts_.shortcuts.before_forwarding(held));
  // Not before home's clock has reached what the body may have read: else the timer would seem to
  // expire early once the process has moved on.
  if (parts_.call.request().has(CallFlag::kStartsTimer))
    std::this_thread::sleep_for(parts_.body.clock_lead);
  return parts_.call.send(mode);
}

Status ForwardedCalls::unmap_in_p(const CallArguments& arguments) {
  return send_plain(SYS_munmap, without_unused(SYS_munmap, arguments));
}

Status ForwardedCalls::ask_for_trial(int number, CallArguments arguments) {
  arguments = without_unused(number, arguments);
  if (syscall_row(number).trial == Trial::kLockAll) arguments[1] = least_mapped_bytes(parts_.body);
  return send_plain(number, arguments);
}

Status ForwardedCalls::send_plain(int number, const CallArguments& arguments) {
  arguments_ = arguments;
  parts_.call.set_plain(number, arguments);
  DROVER_CHECK(parts_.shortcuts.before_forwarding({number, arguments, parts_.thread}));
  return parts_.call.send();
}

Status ForwardedCalls::clone(int number, const CallArguments& arguments) {
  if (parts_.body.journal != nullptr) parts_.body.journal->before_clone(parts_.thread);
  const auto child = WantedChild::of_call(number, arguments, parts_.body);
  if (!child) return parts_.creator.begin(number, arguments);
  // The copy for a fork is the body's sibling, which pid 1 cannot have (clone(2), CLONE_PARENT).
  if (!can_start_programs() || (child->is_by_fork() && parts_.body.home_pid == 1))
    return parts_.control.need_home(number);
  DROVER_CHECK(parts_.shortcuts.before_forwarding({number, arguments, parts_.thread}));
  return child->is_by_fork() ? parts_.fork.ask(number, *child) : parts_.vfork.ask(number, *child);
}

// If it succeeds, no reply comes and the body is discarded: so nothing may be left here that the
// new program, or others, would get.
Status ForwardedCalls::exec(int number, const CallArguments& arguments) {
  const bool leaves_nothing = parts_.body.threads.size() == 1 &&
                              parts_.signals.undelivered().empty() &&
                              !ends_in_memory_at_home(parts_.body, parts_.thread);
  if (!can_start_programs() || !leaves_nothing) return parts_.control.need_home(number);
  DROVER_CHECK(parts_.cpu.tell());
  DROVER_CHECK(parts_.shortcuts.tell_counts());
  return forward(number, arguments);
}

Status ForwardedCalls::on_reply(ByteView payload) {
  WireReader r(payload);
  DROVER_TRY(OutcomeHead head, OutcomeHead::decode(r));
  CallReply reply;
  DROVER_CHECK(reply.decode(r));
  // To a reading of the lost body's.
  if (head.sequence < parts_.body.first_sequence && !parts_.call.is_answered_by(head)) return {};
  if (!parts_.state.in_call() || parts_.mapper.awaits_content() || parts_.has_child() ||
      !parts_.call.is_answered_by(head))
    return malformed("unexpected reply to a system call");
  sleeps_.on_return();
  if (parts_.body.is_held) hold(head.end, reply);
  // What is left of its time depends on the moment.
  if (parts_.body.journal != nullptr &&
      (head.end == CallEnd::kHeld || head.end == CallEnd::kDisturbed))
    parts_.body.journal->note_doubt(Doubt::kInterruptedCall);
  if (head.end == CallEnd::kAnswered) return answer_from_ahead();
  if (head.end != CallEnd::kDone || is_news(reply)) DROVER_CHECK(parts_.shortcuts.on_news());
  return finish_call(head.end, std::move(reply));
}

bool ForwardedCalls::is_in_reading() const {
  return parts_.state.in_call() && subject_of_reading(last(), parts_.body.home_pid);
}

bool ForwardedCalls::is_news(const CallReply& reply) const {
  if (last().number == SYS_mmap) return reply.result < 0 || (reply.result & kMappedSettled) == 0;
  return !asks_about_itself(last(), parts_.body.home_pid);
}

/// Changes a reply so that the thread stands still with it, as HomeCall::hold does at home.
void ForwardedCalls::hold(CallEnd& end, CallReply& reply) const {
  const HomeHandler handler = syscall_row(parts_.call.request().number).handler;
  const bool has_succeeded = end == CallEnd::kDone && reply.result >= 0;
  const bool is_completed_here =
      handler == HomeHandler::kMakeThread || handler == HomeHandler::kUnmapShared;
  if (has_succeeded && is_completed_here) return;
  if (end == CallEnd::kAnswered || (has_succeeded && handler == HomeHandler::kMapFile)) {
    reply.result = kErestartnointr;
    end = CallEnd::kHeld;
  } else if (end == CallEnd::kDisturbed || end == CallEnd::kInterrupted) {
    end = CallEnd::kHeld;
  } else if (end == CallEnd::kDone) {
    end = CallEnd::kDoneAndHeld;
  }
}

// What home has sent may be of no use after all: then it executes the call, which is still new.
Status ForwardedCalls::answer_from_ahead() {
  const HeldCall held = last();
  DROVER_TRY(const ShortAnswer result, parts_.shortcuts.answer_again(held));
  if (result) return return_from_call(*result);
  if (parts_.signals.has_arrived()) return parts_.interruption.end_by_signals(kErestartnointr);
  DROVER_CHECK(parts_.shortcuts.before_forwarding(held));
  return parts_.call.send();
}

// A reading or a poll is in the journal as if it had been answered here.
Result<std::int64_t> ForwardedCalls::apply_reply(CallEnd end, CallReply reply) {
  if (parts_.body.journal == nullptr || parts_.body.journal->is_replay() || end != CallEnd::kDone ||
      (!is_in_reading() && !PollCall::of(parts_.call.request().number, arguments_)))
    return parts_.call.apply(end, std::move(reply));
  const auto apply = [&]() -> Result<ShortAnswer> {
    DROVER_TRY(const std::int64_t result, parts_.call.apply(end, reply));
    return ShortAnswer(result);
  };
  DROVER_TRY(const ShortAnswer result, parts_.body.journal->answer(last(), apply));
  return *result;
}

// For kDone this needs the request and a reply to it, but not that the request has been sent.
Status ForwardedCalls::finish_call(CallEnd end, CallReply reply) {
  const int number = parts_.call.request().number;
  DROVER_TRY(const std::int64_t result, apply_reply(end, std::move(reply)));
  if (end == CallEnd::kGoHome) return parts_.control.need_home(number);
  parts_.restart.note(result);
  switch (end) {
    case CallEnd::kHeld:
      return parts_.interruption.hold(result);
    case CallEnd::kDoneAndHeld:
      return parts_.control.stop_in_call(result);
    case CallEnd::kDisturbed:
      return parts_.interruption.resume(result);
    case CallEnd::kInterrupted:
      return parts_.interruption.end_by_signals(result);
    case CallEnd::kDone:
    case CallEnd::kGoHome:
    case CallEnd::kAnswered:
      break;
  }
  if (parts_.interruption.may_be_by_signals(result))
    return parts_.interruption.end_by_signals(result);
  if (asks_for_child(parts_.call.request()) && result > 0)
    return asks_for_fork(parts_.call.request()) ? parts_.fork.begin(result)
                                                : parts_.vfork.begin(result);
  const HomeHandler handler = syscall_row(number).handler;
  if (is_clone(number) && result > 0)
    return parts_.creator.finish(static_cast<std::int32_t>(result));
  if (handler == HomeHandler::kMapFile && result >= 0)
    return parts_.mapper.on_mapped_at_home(result);
  if (handler == HomeHandler::kUnmapShared && result == 0) return unmap_here();
  return return_from_call(result);
}

Status ForwardedCalls::return_from_call(std::int64_t result) {
  if (parts_.signals.has_arrived()) {
    DROVER_CHECK(parts_.signals.queue_arrived());
    parts_.notification.await_firm_wait();
  }
  return parts_.notification.answer(result);
}

// A program inherits that SIGTRAP is ignored, but each trap of ours in P ends that
// (force_sig_info_to_task in the kernel's kernel/signal.c).
bool ForwardedCalls::can_start_programs() const {
  return parts_.body.actions[SIGTRAP - 1].handler != kSigIgn;
}

// If another thread has unmapped it meanwhile, the place may be something else's by now.
Status ForwardedCalls::unmap_here() {
  const ForeignRange range = pages_to_unmap(arguments_);
  if (std::erase(parts_.body.stays_home, range) + std::erase(parts_.body.locked, range) == 0)
    return return_from_call(0);
  DROVER_CHECK(parts_.control.stop_in_call(0));
  if (parts_.state.gone()) return {};
  DROVER_TRY(Injection injection, Injection::trapping(parts_.thread.thread, parts_.body.scratch));
  DROVER_CHECK(injection.call("munmap", SYS_munmap, {range.start.value(), range.size()}));
  DROVER_CHECK(injection.end());
  return parts_.control.run();
}

}  // namespace drover
