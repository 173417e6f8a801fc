#include "migrate/guest/rerun/rerun_threads.h"

#include <sys/syscall.h>

#include <algorithm>

#include "common/log.h"
#include "common/process/threads/queued_signal.h"
#include "migrate/guest/journal/snapshots.h"
#include "migrate/journal/call_roles.h"
#include "remote-syscall/guest/supervisor/own_signals.h"

namespace drover {
namespace {

std::optional<CallTimeout> timeout_of_wait(const Body& body, const HeldCall& call) {
  if (waits_in_epoll(call.number)) {
    const std::chrono::nanoseconds length =
        std::chrono::milliseconds(static_cast<int>(call.arguments[3]));
    if (length.count() < 0) return std::nullopt;
    return CallTimeout{CallTimeout::kPoll, length.count()};
  }
  seccomp_data data{};
  data.nr = call.number;
  std::ranges::copy(call.arguments, data.args);
  return timeout_at_home(body, data);
}

}  // namespace

// Some wait for the others first, for the reason of RerunCalls::awaits_others.
Status RerunThreads::start() {
  for (ThreadSupervisor& thread : parts_.supervisor.threads()) {
    const auto& late = parts_.obligations.first_writes();
    if (const auto first = late.find(thread.thread().home_tid); first != late.end())
      late_threads_.insert(*first);
    else
      DROVER_CHECK(thread.run());
  }
  return {};
}

Result<bool> RerunThreads::serve(bool is_stalled) {
  wakes_at_ = INT64_MAX;
  DROVER_TRY(const bool has_started, start_late_threads(is_stalled));
  if (has_started) return true;
  DROVER_TRY(const bool has_dispatched, dispatch_calls());
  DROVER_TRY(const bool has_taken, take_requests());
  DROVER_TRY(const bool has_passed, pass_own_step());
  DROVER_TRY(const bool has_sent, send_own_signals());
  if (has_passed || has_sent) return true;
  is_stalled = is_stalled && !has_dispatched && !has_taken;
  DROVER_TRY(const bool has_answered, answer_calls(is_stalled));
  DROVER_TRY(const bool has_signaled, send_recorded_signal(is_stalled && !has_answered));
  return has_dispatched || has_taken || has_answered || has_signaled;
}

bool RerunThreads::holds_a_thread() const {
  return std::ranges::any_of(open_, [](const auto& one) {
    const CallRequest& request = one.second.request;
    const CallRole role = role_of_call(request.number, request.arguments);
    return role != CallRole::kWait && !request.has(CallFlag::kMakesNoFd);
  });
}

bool RerunThreads::are_settled() const {
  return own_signals_.empty() &&
         std::ranges::none_of(parts_.supervisor.threads(), [](const ThreadSupervisor& thread) {
           return thread.state().leaving() || thread.state().is(RunState::kInMaskChange) ||
                  thread.parts().has_child() || thread.parts().mapper.awaits_content();
         });
}

// A signal that has come since has to end a call that waits, as it would have in P.
Status RerunThreads::show_in_image(ThreadSupervisor& thread, Registers& registers) {
  show_in_snapshot(thread.parts(), registers);
  const auto call = open_.find(thread.thread().home_tid);
  if (call == open_.end() || thread.parts().restart.is_restarted()) return {};
  const RerunAnswer ended = waits_.interrupt(call->second, nullptr);
  registers.rax =
      static_cast<std::uint64_t>(is_restart(ended.result) ? ended.result : kErestartnohand);
  return thread.parts().call.write_results({ended.result, ended.pieces, ended.data},
                                           parts_.body.memory);
}

void RerunThreads::log_calls() const {
  for (const auto& [tid, call] : open_)
    log_info("rerun: thread {} waits in {}({}, {}, {})", tid, syscall_name(call.number()),
             static_cast<int>(call.request.arguments[0]), call.request.arguments[1],
             call.request.arguments[2]);
}

Result<bool> RerunThreads::start_late_threads(bool is_stalled) {
  const auto due = std::ranges::find_if(late_threads_, [&](const auto& late) {
    return is_stalled || parts_.clock.has_worked_ahead(parts_.obligations.step(late.second).cpu_ns);
  });
  if (due == late_threads_.end()) return false;
  DROVER_TRY(ThreadSupervisor* const thread,
             parts_.supervisor.thread(late_threads_.extract(due).key()));
  DROVER_CHECK(thread->run());
  return true;
}

// What would end the body or take it home is left to the body that follows this one.
Result<bool> RerunThreads::dispatch_calls() {
  std::vector<std::int32_t> callers;
  for (const auto& [tid, call] : parts_.waiting.calls()) {
    DROVER_TRY(const ThreadSupervisor* const caller, parts_.supervisor.thread(tid));
    const CallDecision decision = caller->decide(call.notification.data);
    const bool ends_process = decision.way == CallDecision::kExit &&
                              (decision.number == SYS_exit_group || tid == parts_.body.home_pid);
    if (!ends_process && decision.way != CallDecision::kExec &&
        decision.way != CallDecision::kComeHome)
      callers.push_back(tid);
  }
  for (const std::int32_t tid : callers) DROVER_CHECK(parts_.waiting.dispatch(tid));
  return !callers.empty();
}

// Masks, actions and the ends of threads are told to home afterwards, as they are then.
Result<bool> RerunThreads::take_requests() {
  std::list<ReplayedAnswers::Request>& requests = parts_.answers.requests();
  bool has_taken = false;
  for (auto next = requests.begin(); next != requests.end();) {
    const auto kind = static_cast<FrameType>(next->type);
    if (kind == FrameType::kCall) DROVER_CHECK(take_call(*next));
    if (kind == FrameType::kMask) DROVER_CHECK(answer_mask(*next));
    if (kind == FrameType::kSignal) return diverged();
    bool is_taken = true;
    if (kind == FrameType::kAccess && parts_.process.shares_only_idle_rings()) {
      DROVER_TRY(Bytes answer, parts_.process.read_ring(next->head));
      if (!answer.empty())
        DROVER_CHECK(parts_.supervisor.on_frame({type(FrameType::kAccessed), std::move(answer)}));
    } else if (kind == FrameType::kChildCall || kind == FrameType::kAccess) {
      DROVER_TRY(is_taken, take_barrier(*next));
    }
    next = is_taken ? requests.erase(next) : std::next(next);
    has_taken = has_taken || is_taken;
  }
  return has_taken;
}

Status RerunThreads::take_call(const ReplayedAnswers::Request& request) {
  const std::int32_t tid = request.entry.tid;
  DROVER_TRY(const ThreadSupervisor* const caller, parts_.supervisor.thread(tid));
  OpenCall& call = open_[tid] = {tid, caller->parts().call.request(), request.entry.key};
  call.written = bytes_written_by(call.request);
  if (role_of_call(call.number(), call.request.arguments) == CallRole::kWait) {
    const auto timeout = timeout_of_wait(parts_.body, caller->forwarded_calls().last());
    if (timeout) call.deadline = timeout->ns == 0 ? 0 : parts_.timeouts.deadline_of(*timeout).due;
  }
  if (call.number() != SYS_tgkill && call.number() != SYS_tkill) return {};
  const HeldCall held = caller->forwarded_calls().last();
  const ThreadSupervisor* const target =
      OwnSignals(parts_.body, parts_.supervisor.threads()).target_of(held);
  if (target == nullptr || parts_.obligations.awaits(call.digest)) return {};
  open_.erase(tid);
  own_signals_.push_back({.tid = target->thread().home_tid, .info = own_signal(parts_.body, held)});
  DROVER_CHECK(send_own_signals());
  return reply(tid, {});
}

Result<bool> RerunThreads::take_barrier(const ReplayedAnswers::Request& request) {
  Obligations& obligations = parts_.obligations;
  const std::size_t next = obligations.next_barrier();
  if (next == kNoStep || next != obligations.first()) return false;
  const RecordedStep& step = obligations.step(next);
  const bool is_access = request.type == type(FrameType::kAccess);
  const bool has_same_inputs = is_access && step.result != 0 && step.result == request.entry.value;
  if (step.kind != (is_access ? RecordedStep::kAccess : RecordedStep::kChildCall) ||
      (step.digest != request.entry.key && !has_same_inputs))
    return false;
  if (step.time_ns > parts_.clock.now()) {
    wakes_at_ = std::min(wakes_at_, step.time_ns);
    return false;
  }
  obligations.meet(next);
  if (is_access) DROVER_CHECK(parts_.supervisor.on_frame({type(FrameType::kAccessed), step.data}));
  return true;
}

// A signal that was pending comes before the call that unblocks it returns.
Status RerunThreads::answer_mask(const ReplayedAnswers::Request& request) {
  const auto mask = record_at<MaskMessage>(request.head);
  if (!mask || mask->wants_answer == 0) return {};
  DROVER_TRY(ThreadSupervisor* const thread, parts_.supervisor.thread(mask->tid));
  if (const std::size_t next = parts_.obligations.next_signal();
      next != kNoStep && parts_.obligations.allows(next)) {
    const RecordedStep& signal = parts_.obligations.step(next);
    const SignalMessage message = *record_at<SignalMessage>(signal.data);
    if (message.tid == mask->tid && message.although_blocked != 0 && signal.ended_call < 0 &&
        signal.time_ns <= parts_.clock.now() &&
        (mask->mask & signal_bit(message.info.si_signo)) == 0) {
      parts_.obligations.meet(next);
      DROVER_CHECK(send_signal(*thread, message, &signal));
    }
  }
  return parts_.supervisor.on_frame({type(FrameType::kMaskSet), encode_record(MaskSet{mask->tid})});
}

// These steps are no requests of a thread.
Result<bool> RerunThreads::pass_own_step() {
  Obligations& obligations = parts_.obligations;
  const std::size_t next = std::min(obligations.next_barrier(), obligations.next_setting());
  if (next == kNoStep || (next == obligations.next_barrier() && next != obligations.first()))
    return false;
  const RecordedStep& step = obligations.step(next);
  if (step.kind == RecordedStep::kFrame || step.kind == RecordedStep::kSetting) {
    DROVER_TRY(const Frame frame, parts_.journal.frame_at(*step.frame));
    DROVER_CHECK(parts_.answers.feed(parts_.supervisor, frame));
  } else if (step.kind == RecordedStep::kUnmapped) {
    DROVER_TRY(const ContentWant unmapped, ContentWant::decode(step.data));
    if (!parts_.mapped.release_if_unmapped(unmapped.indices)) return false;
  } else {
    return false;
  }
  obligations.meet(next);
  return true;
}

// A stall justifies one remedy, which may end it. The earliest step has the first chance.
Result<bool> RerunThreads::answer_calls(bool is_stalled) {
  std::vector<std::pair<std::size_t, std::int32_t>> callers;
  for (auto& [tid, call] : open_) callers.emplace_back(std::exchange(call.held_step, kNoStep), tid);
  std::ranges::sort(callers);
  bool has_answered = false;
  for (const auto& [step, tid] : callers) {
    OpenCall& call = open_.at(tid);
    call.wakes_at = INT64_MAX;
    DROVER_TRY(const auto answer, answer_of(call, is_stalled && !has_answered));
    if (!answer) {
      wakes_at_ = std::min(wakes_at_, call.wakes_at);
      continue;
    }
    open_.erase(tid);
    DROVER_CHECK(reply(tid, *answer));
    has_answered = true;
  }
  return has_answered;
}

MaybeAnswer RerunThreads::answer_of(OpenCall& call, bool is_stalled) {
  const CallRole role = role_of_call(call.number(), call.request.arguments);
  if (role == CallRole::kWait) return waits_.answer(call);
  if (role != CallRole::kNewThread) return parts_.calls.answer(call, is_stalled);
  if (std::exchange(call.has_tried_home, true) && !is_stalled) return std::optional<RerunAnswer>();
  const auto exists = [this](std::int32_t tid) { return parts_.supervisor.thread(tid).ok(); };
  DROVER_TRY(const auto tid, parts_.process.id_for_thread(call.tid, exists));
  return tid.transform([](std::int32_t made) { return RerunAnswer{made}; });
}

Status RerunThreads::reply(std::int32_t tid, const RerunAnswer& answer) {
  DROVER_TRY(ThreadSupervisor* const caller, parts_.supervisor.thread(tid));
  DROVER_CHECK(parts_.answers.write_outputs(answer.outputs, caller->forwarded_calls().last()));
  DROVER_CHECK(parts_.waiting.publish_time());
  WireWriter payload;
  OutcomeHead{tid, caller->parts().call.sequence(), answer.end}.encode(payload);
  CallReply{answer.result, answer.pieces, answer.data}.encode(payload);
  return parts_.supervisor.on_frame({type(FrameType::kReply), payload.take()});
}

// What is sent to a thread ends with it.
Result<bool> RerunThreads::send_own_signals() {
  bool has_sent = false;
  for (auto next = own_signals_.begin(); next != own_signals_.end();) {
    ThreadSupervisor* const taker = taker_of(*next, nullptr);
    if (taker == nullptr && parts_.supervisor.thread(next->tid)) {
      ++next;
      continue;
    }
    if (taker != nullptr) DROVER_CHECK(send_signal(*taker, *next, nullptr));
    next = own_signals_.erase(next);
    has_sent = true;
  }
  return has_sent;
}

// One that has met a running thread may have ended its work, so that work is done first.
Result<bool> RerunThreads::send_recorded_signal(bool is_stalled) {
  const std::size_t next = parts_.obligations.next_signal();
  if (next == kNoStep || !parts_.obligations.allows(next)) return false;
  const RecordedStep& signal = parts_.obligations.step(next);
  if (signal.time_ns > parts_.clock.now()) {
    wakes_at_ = std::min(wakes_at_, signal.time_ns);
    return false;
  }
  if (!is_stalled && !parts_.clock.has_worked_amply(signal.cpu_ns)) return false;
  const SignalMessage message = *record_at<SignalMessage>(signal.data);
  ThreadSupervisor* const taker = taker_of(message, &signal);
  if (taker == nullptr) return false;
  parts_.obligations.meet(next);
  DROVER_CHECK(send_signal(*taker, message, &signal));
  return true;
}

// A signal that has ended a call must do so again, or pause(2) would wait for ever. Only then can
// it come although it is blocked, since that call may have a mask of its own. A thread that the
// rerun has made has another id than its counterpart.
ThreadSupervisor* RerunThreads::taker_of(const SignalMessage& message, const RecordedStep* signal) {
  const int ended = signal != nullptr ? signal->ended_call : -1;
  const auto can_take = [&](ThreadSupervisor& thread) {
    const std::int32_t tid = thread.thread().home_tid;
    const auto call = open_.find(tid);
    const bool is_blocked =
        (thread.thread().declared_mask & signal_bit(message.info.si_signo)) != 0;
    if (ended >= 0)
      return call != open_.end() && call->second.number() == ended &&
             (!is_blocked || message.although_blocked != 0);
    return !is_blocked && parts_.waiting.call_of(tid) == nullptr &&
           (thread.state().is(RunState::kRunning) ||
            (thread.state().in_call() && !thread.parts().has_child() &&
             !thread.parts().mapper.awaits_content() &&
             parts_.answers.requests_of(tid) <= (signal == nullptr ? 1U : 0U)));
  };
  if (const auto same = parts_.supervisor.thread(message.tid))
    return can_take(**same) ? *same : nullptr;
  if (is_for_thread(message.info, parts_.body.home_pid)) return nullptr;
  const auto other = std::ranges::find_if(parts_.supervisor.threads(), can_take);
  return other != parts_.supervisor.threads().end() ? &*other : nullptr;
}

Status RerunThreads::send_signal(ThreadSupervisor& thread, SignalMessage message,
                                 const RecordedStep* signal) {
  message.tid = thread.thread().home_tid;
  message.although_blocked = 1;
  DROVER_CHECK(parts_.waiting.publish_time());
  DROVER_CHECK(parts_.supervisor.on_frame({type(FrameType::kSignal), encode_record(message)}));
  const auto call = open_.extract(message.tid);
  return call ? reply(message.tid, waits_.interrupt(call.mapped(), signal)) : Status{};
}

}  // namespace drover
