#include "migrate/guest/journal/waiting_threads.h"

#include <poll.h>
#include <sys/syscall.h>

#include <algorithm>

#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"
#include "remote-syscall/guest/supervisor/own_signals.h"

namespace drover {
namespace {

bool is_same_call(const Registers& r, const seccomp_data& call) {
  return r.rip == call.instruction_pointer &&
         CallArguments{r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9} == notified_arguments(call);
}

bool waits_untimed(const ThreadSupervisor& thread) {
  return thread.parts().untimed.is_under_way() && !thread.state().gone();
}

/// Instead of dispatching a call that the body's kernel would time. It may have to be made again.
Status wait_untimed(ThreadSupervisor& caller, const seccomp_notif& notification,
                    UntimedWait::TimeLeft left) {
  ThreadParts& thread = caller.parts();
  DROVER_TRY(const bool signal_first, thread.signals.has_deliverable());
  if (signal_first) return caller.put_back(notification);
  thread.notification.begin(notification);
  DROVER_CHECK(thread.control.stop_in_call(kErestartnointr));
  if (thread.state.gone()) return {};
  thread.state.enter(RunState::kRunning);
  DROVER_TRY(const std::optional<Stop> other, thread.untimed.begin(std::move(left)));
  return other ? thread.stops.on_stop(*other) : Status{};
}

Status end_untimed_wait(ThreadSupervisor& caller, UntimedWait::End end) {
  ThreadParts& thread = caller.parts();
  if (waits_untimed(caller)) DROVER_CHECK(thread.control.look());
  if (!waits_untimed(caller)) return {};
  DROVER_CHECK(thread.untimed.interrupt(end));
  DROVER_TRY(const Stop stop, thread.thread.thread.wait_for_stop());
  return thread.stops.on_stop(stop);
}

}  // namespace

WaitingThreads::WaitingThreads(Body& body, BodySupervisor& supervisor, ReplayedAnswers& answers,
                               ReplayClock& clock)
    : body_(body), supervisor_(supervisor), answers_(answers), clock_(clock) {
  for (const BodyThread& thread : body.threads) {
    const auto r = thread.thread.registers();
    if (r && is_restart(static_cast<std::int64_t>(r->rax))) in_image_[thread.home_tid] = *r;
  }
}

const WaitingCall* WaitingThreads::call_of(std::int32_t tid) const {
  const auto found = calls_.find(tid);
  return found != calls_.end() ? &found->second : nullptr;
}

const std::map<std::int32_t, ReplayTimer>& WaitingThreads::timers() {
  std::erase_if(timers_, [this](const auto& timer) {
    if (timer.second.kind == CallTimeout::kPoll) return !calls_.contains(timer.first);
    const auto thread = supervisor_.thread(timer.first);
    return !thread || !waits_untimed(**thread);
  });
  return timers_;
}

void WaitingThreads::set_sleep_end(std::int32_t tid, std::int64_t end) {
  if (in_image_.contains(tid)) sleep_ends_[tid] = end;
}

Status WaitingThreads::receive() {
  DROVER_TRY(const auto call, supervisor_.receive_call());
  ThreadSupervisor* const caller = call ? supervisor_.caller_of(*call) : nullptr;
  if (caller == nullptr) return {};
  if (waits_untimed(*caller)) return supervisor_.dispatch(*call);
  const std::int32_t tid = caller->thread().home_tid;
  const auto first = in_image_.extract(tid);
  const bool was_begun = first && is_same_call(first.mapped(), call->data);
  timers_.erase(tid);
  calls_.erase(tid);
  at_home_.erase(tid);
  const CallDecision decision = caller->decide(call->data);
  if (decision.is_journaled()) {
    answers_.counter().note_wait(tid);
    WaitingCall& waiting = calls_[tid] = describe(*call, decision, caller->thread());
    if (const auto timeout = timeout_at_home(body_, call->data);
        timeout && (timeout->until || !was_begun))
      at_home_[tid] = clock_.deadline_of(*timeout);
    if (waiting.kind != WaitingCall::kPoll || waiting.poll()->timeout_ms <= 0) return {};
    const std::chrono::nanoseconds length = std::chrono::milliseconds(waiting.poll()->timeout_ms);
    waiting.since = set_timer(tid, {CallTimeout::kPoll, length.count()}, was_begun).deadline.due;
    return {};
  }
  // A body whose clocks are the node's has the node's timeouts, too.
  const bool may_wait =
      decision.way == CallDecision::kInBody || decision.way == CallDecision::kSleep;
  const auto timeout =
      may_wait && body_.vdso_hooks.has_clocks() ? timeout_of_call(body_, call->data) : std::nullopt;
  if (!timeout) return supervisor_.dispatch(*call);
  answers_.counter().note_wait(tid);
  const std::int64_t due = set_timer(tid, *timeout, was_begun).deadline.due;
  return wait_untimed(*caller, *call,
                      [this, due] { return std::chrono::nanoseconds(due - clock_.now()); });
}

ReplayTimer& WaitingThreads::set_timer(std::int32_t tid, const CallTimeout& timeout,
                                       bool was_begun) {
  ReplayTimer& timer =
      timers_[tid] = {timeout.kind, clock_.deadline_of(timeout), was_begun && !timeout.until};
  if (timer.was_begun && sleep_ends_.contains(tid))
    timer = {timeout.kind, {sleep_ends_[tid], sleep_ends_[tid]}};
  return timer;
}

Result<bool> WaitingThreads::dispatch(std::int32_t tid) {
  const auto call = calls_.extract(tid);
  if (!call || !still_waits(body_, call.mapped().notification)) return false;
  if (clock_.is_published() && body_.journal == &answers_) {
    // What is read of the page next is not to be earlier than this answer, nor what was read later.
    if (call.mapped().kind == WaitingCall::kClock)
      clock_.skip_to(clock_.now() + ClockPage::kLeadNs);
    DROVER_CHECK(publish_time());
  }
  if (!call.mapped().is_reading()) last_call_ = call.mapped().notification.data.nr;
  DROVER_CHECK(supervisor_.dispatch(call.mapped().notification));
  return true;
}

Result<bool> WaitingThreads::dispatch_with(std::int32_t tid, BodyJournal::Execute answer) {
  answers_.answer_by(std::move(answer));
  Result<bool> is_done = dispatch(tid);
  answers_.answer_by(nullptr);
  return is_done;
}

Status WaitingThreads::answer_out_of_turn(std::int32_t tid) {
  const auto no_events = []() -> Result<ShortAnswer> { return ShortAnswer(0); };
  DROVER_CHECK(calls_.at(tid).is_reading() ? dispatch(tid) : dispatch_with(tid, no_events));
  return {};
}

Result<bool> WaitingThreads::send_signal(std::int32_t tid) {
  DROVER_TRY(const ThreadSupervisor* const sender, supervisor_.thread(tid));
  const seccomp_data data = calls_.at(tid).notification.data;
  const CallArguments arguments = notified_arguments(data);
  const HeldCall call{data.nr, arguments, sender->thread()};
  OwnSignals signals(body_, supervisor_.threads());
  if (!signals.can_answer(call)) return false;
  const std::int32_t target = signals.target_of(call)->thread().home_tid;
  DROVER_CHECK(dispatch_with(tid, [&] { return signals.answer(call); }));
  // The sender may wait for the handler, which comes before a call that has not begun.
  if (const auto held = calls_.extract(target))
    DROVER_CHECK(supervisor_.put_back(held.mapped().notification));
  return true;
}

Status WaitingThreads::expire(std::int32_t tid, UntimedWait::End end) {
  const ReplayTimer timer = timers_.extract(tid).mapped();
  if (!timer.was_begun) clock_.note_expired(timer.deadline);
  if (timer.kind == CallTimeout::kPoll) return {};
  DROVER_CHECK(publish_time());
  DROVER_TRY(ThreadSupervisor* const thread, supervisor_.thread(tid));
  return end_untimed_wait(*thread, end);
}

Status WaitingThreads::before_reply(ByteView payload) {
  WireReader reader(payload);
  DROVER_TRY(const OutcomeHead head, OutcomeHead::decode(reader));
  const auto sleep = at_home_.extract(head.tid);
  CallReply reply;
  if (sleep && head.end == CallEnd::kDone && reply.decode(reader) && reply.result == 0)
    clock_.note_expired(sleep.mapped());
  return publish_time();
}

Status WaitingThreads::publish_time() {
  if (!clock_.is_published() || std::exchange(published_, clock_.now()) == clock_.now()) return {};
  return body_.memory.write_record(ClockPage::in(body_.scratch), published_);
}

// Calls first: their results may be what another thread waits for, whose time is up by the node's
// clock.
Status WaitingThreads::release() {
  while (!calls_.empty()) DROVER_CHECK(dispatch(calls_.begin()->first));
  for (ThreadSupervisor& thread : supervisor_.threads())
    DROVER_CHECK(end_untimed_wait(thread, UntimedWait::End::kRestart));
  return {};
}

bool WaitingThreads::is_asleep(std::int32_t tid) const {
  const auto thread = supervisor_.thread(tid);
  return !thread || is_asleep(**thread);
}

bool WaitingThreads::is_asleep(const ThreadSupervisor& thread) const {
  if (thread.state().leaving()) return false;
  if (!thread.state().is(RunState::kRunning) || calls_.contains(thread.thread().home_tid))
    return true;
  const auto state = thread_state(thread.thread().tid);
  return state && *state == 'S';
}

bool WaitingThreads::is_alone(std::int32_t tid) const {
  return std::ranges::all_of(supervisor_.threads(), [tid](const ThreadSupervisor& thread) {
    return thread.thread().home_tid == tid || thread.state().in_call();
  });
}

// One may wake another that has been looked at, and go to sleep: that shows in the CPU time. And
// one whose call has not been received sleeps, too.
bool WaitingThreads::are_all_asleep_but_children() const {
  const std::int64_t used_ns = cpu_ns_of(body_);
  pollfd listener{body_.listener.get(), POLLIN, 0};
  return std::ranges::all_of(supervisor_.threads(),
                             [this](const auto& thread) { return is_asleep(thread); }) &&
         poll(&listener, 1, 0) == 0 && cpu_ns_of(body_) == used_ns;
}

bool WaitingThreads::run_child() const {
  return std::ranges::any_of(supervisor_.threads(),
                             [](ThreadSupervisor& thread) { return thread.parts().has_child(); });
}

WaitingCall WaitingThreads::describe(const seccomp_notif& call, const CallDecision& decision,
                                     const BodyThread& caller) const {
  const CallArguments& arguments = decision.arguments;
  const HeldCall held{decision.number, arguments, caller};
  CallRequest room;
  const auto digest = [&] { return digest_of_call(body_.memory, held, room); };
  const std::int64_t now = clock_.now();
  if (decision.way == CallDecision::kClock)
    return {call, WaitingCall::kClock, site_of_reading(held.number, arguments), 0, now};
  if (subject_of_reading(held, body_.home_pid))
    return {call, WaitingCall::kReading, *key_of_reading(body_, held, digest()), 0, now};
  if (const auto poll = PollCall::of(held.number, arguments))
    return {call, WaitingCall::kPoll, poll->key(), digest(), now};
  if (OwnSignals(body_, supervisor_.threads()).target_of(held) != nullptr)
    return {call, WaitingCall::kOwnSignal, 0, digest(), now};
  if (body_.threads.size() > 1 && is_about_files(held.number, arguments))
    return {call, WaitingCall::kOfFiles, 0, digest(), now};
  return {call};
}

}  // namespace drover
