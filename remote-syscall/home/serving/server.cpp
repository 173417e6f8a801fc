#include "remote-syscall/home/serving/server.h"

#include <algorithm>

#include "remote-syscall/home/serving/catch_up.h"
#include "remote-syscall/home/threads/thread_senders.h"

namespace drover {

HomeServer::HomeServer(std::list<HollowThread>& threads, const ForeignMemory& memory,
                       SecureChannel& channel,
                       const std::array<KernelSigaction, kSignalCount>& actions,
                       CallCounters& counters, bool stopped)
    : process_{.threads = &threads,
               .gives_back_signals =
                   [this] { return std::ranges::any_of(threads_.all(), &HomeThread::gives_back); },
               .memory = &memory,
               .channel = &channel,
               .actions = actions,
               .counters = &counters,
               .event = {}},
      stop_(process_, threads_, barrier_, stopped) {
  process_.children = &children_;
}

Status HomeServer::on_frame(const Frame& frame) {
  DROVER_CHECK(stop_.holds_back(frame) ? stop_.postpone(frame) : barrier_.on_frame(frame));
  return notice_end();
}

Status HomeServer::serve(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kCall: {
      WireReader r(frame.payload);
      DROVER_TRY(HomeThread* const caller, threads_.find(r.number<std::int32_t>()));
      DROVER_CHECK(caller->dispatcher().on_call(r));
      threads_.add_new();
      return {};
    }
    case FrameType::kChildCall:
    case FrameType::kChildState:
      return children_.on_frame(frame);
    case FrameType::kAccess: {
      DROVER_TRY(MemoryAccess m, MemoryAccess::decode(frame.payload));
      DROVER_TRY(HomeThread* const toucher, threads_.find(m.tid));
      return toucher->dispatcher().on_access(m);
    }
    case FrameType::kAskSemaphore: {
      DROVER_TRY(const auto m, SemaphoreAsked::decode(frame.payload));
      process_.semaphores.on_ask(m);
      return {};
    }
    case FrameType::kAddToSemaphore: {
      DROVER_TRY(const auto m, SemaphoreAddition::decode(frame.payload));
      DROVER_TRY(HomeThread* const adder, threads_.find(m.tid));
      return adder->dispatcher().on_addition(m);
    }
    case FrameType::kSettleToken: {
      DROVER_TRY(const auto m, decode_record<TokenSettled>(frame.payload, "semaphore"));
      return process_.semaphores.settle(m);
    }
    case FrameType::kMask: {
      DROVER_TRY(const auto m, decode_record<MaskMessage>(frame.payload, "mask"));
      DROVER_TRY(HomeThread* const changed, threads_.find(m.tid));
      DROVER_TRY(const std::vector<siginfo_t> voids, changed->mirror().void_signals(m));
      if (!voids.empty()) DROVER_CHECK(threads_.take_back(m.tid, voids));
      return changed->mirror().on_mask(m);
    }
    case FrameType::kAction: {
      DROVER_TRY(const auto m, ActionMessage::decode(frame.payload));
      DROVER_TRY(HomeThread* const changer, threads_.find(m.tid));
      return changer->mirror().on_action(m);
    }
    case FrameType::kSignal: {
      DROVER_TRY(const auto m, SignalMessage::decode(frame.payload));
      return threads_.take_back(m.tid, {m.info});
    }
    case FrameType::kExit: {
      DROVER_TRY(const auto m, decode_record<ExitMessage>(frame.payload, "exit"));
      return on_exit(m);
    }
    case FrameType::kCpuUsed: {
      DROVER_TRY(const auto m, CpuUsedMessage::decode(frame.payload));
      process_.timers.told(m);
      // A call under way that tells of CPU time is answered by what was charged before it.
      if (std::ranges::none_of(threads_.all(), &HomeThread::asks_for_cpu_time))
        process_.timers.charge(false);
      return tend_timers();
    }
    case FrameType::kAnsweredAway: {
      DROVER_TRY(const auto m, AnsweredAway::decode(frame.payload));
      for (const auto& [number, count] : m.counts)
        process_.counters->calls[number].answered_away += count;
      return {};
    }
    case FrameType::kCatchUp: {
      DROVER_TRY(const auto m, CatchUp::decode(frame.payload));
      return catch_up(process_, threads_, m);
    }
    case FrameType::kAskRead: {
      DROVER_TRY(const auto m, ReadAsked::decode(frame.payload));
      return serve_read(process_, threads_, m);
    }
    case FrameType::kThreads: {
      DROVER_TRY(const auto m, ThreadsMessage::decode(frame.payload));
      return threads_.keep_only(m);
    }
    case FrameType::kNeedHome: {
      DROVER_TRY(const auto m, decode_record<NeedHome>(frame.payload, "need home"));
      HomeEvent& event = process_.event.emplace();
      event.call = m.call;
      event.words = m.call >= 0                         ? std::string(syscall_name(m.call))
                    : m.call == NeedHome::kSignals      ? kTooManySignals
                    : m.call == NeedHome::kSharedMemory ? "access to shared memory"
                    : m.call == NeedHome::kInstruction  ? "an instruction that the node's CPU lacks"
                    : m.call == NeedHome::kSignalOnNode ? "a signal that was sent on its node"
                                                        : "a fault in the program";
      if (m.call >= 0) ++process_.counters->calls[m.call].forced_home;
      return {};
    }
    case FrameType::kFatal: {
      DROVER_TRY(const auto m, FatalMessage::decode(frame.payload));
      return on_fatal(m);
    }
    default:
      return malformed("unexpected message " + std::to_string(frame.type) +
                       " from the guest supervisor");
  }
}

Status HomeServer::on_exit(const ExitMessage& message) {
  DROVER_TRY(HomeThread* const thread, threads_.find(message.tid));
  const bool alone = threads_.all().size() == 1;
  if (message.whole_process != 0 || alone) {
    process_.timers.charge(true);
    return thread->exit_process(barrier_.exit_status_after_writes(message.status));
  }
  if (thread == &threads_.leader()) return malformed("the main thread cannot exit while away");
  return threads_.end(*thread);
}

Status HomeServer::on_fatal(const FatalMessage& message) {
  DROVER_CHECK(leader().stop());
  process_.files.forget_all();
  process_.ending = true;
  if (leader().state() == HollowThread::State::kGone) return {};
  // The program's own SIGKILL, or its user's, would have been P's.
  if (message.info.si_signo == SIGKILL)
    process_.writes.tell_user(
        "killed on the node where it was running, perhaps for lack of memory");
  process_.timers.charge(true);
  return leader().begin_to_die(message.info.si_signo);
}

Status HomeServer::look(bool child_signalled) {
  if (child_signalled) barrier_.notice_kill();
  DROVER_CHECK(threads_.look(child_signalled));
  DROVER_CHECK(notice_end());
  if (!process_.ending) DROVER_CHECK(children_.look());
  DROVER_CHECK(stop_.follow([this] { return notice_end(); }));
  DROVER_CHECK(barrier_.serve_waiting());
  DROVER_CHECK(tend_timers());
  return notice_end();
}

// The leading thread's end is told last.
Status HomeServer::notice_end() {
  const auto gone = [](HomeThread& thread) {
    return thread.hollow().state() == HollowThread::State::kGone;
  };
  if (!process_.ending && std::ranges::none_of(threads_.all(), gone)) return {};
  if (process_.event && process_.event->kind == HomeEvent::Kind::kEnded) return {};
  process_.ending = true;
  process_.files.forget_all();
  if (process_.ahead) process_.ahead->lookups.forget_all();
  finish_writes(/*asks_guest=*/true);
  for (HomeThread& thread : threads_.all()) {
    if (&thread != &threads_.leader()) DROVER_CHECK(thread.hollow().await_end());
  }
  DROVER_CHECK(leader().await_end());
  HomeEvent& event = process_.event.emplace();
  event.kind = HomeEvent::Kind::kEnded;
  event.wait_status = leader().wait_status();
  event.executed = leader().has_executed();
  if (event.executed) {
    event.words = syscall_name(process_.exec_call);
    ++process_.counters->calls[process_.exec_call].forced_home;
    process_.timers.charge(true);
  }
  return {};
}

Status HomeServer::tell_of_changes() {
  process_.timers.notice_limit();
  return process_.limits.tell_changes(*process_.channel);
}

// In a stop nothing is used, and what was due before it comes after it.
Status HomeServer::tend_timers() {
  if (process_.recalling || process_.event || process_.ending) return {};
  if (threads_.stop_begun()) return {};
  return process_.timers.tend(ThreadSenders(threads_.all(), process_.timers.user()),
                              *process_.channel);
}

Status HomeServer::begin_recall() {
  process_.recalling = true;
  process_.files.forget_all();
  process_.semaphores.forget_mappings();
  DROVER_CHECK(process_.writes.recall_credit(*process_.channel, process_.semaphores.are_in_use()));
  Status stopped;
  for (HomeThread& thread : threads_.all()) {
    stopped = thread.hollow().stop();
    if (stopped) continue;
    thread.is_to_stop_late();
    break;
  }
  if (stopped) stopped = children_.stop();
  if (stopped) DROVER_CHECK(stop_.serve_postponed());
  DROVER_CHECK(look());
  if (stopped && !process_.ending) stopped = children_.undo_forks();
  for (HomeThread& thread : threads_.all()) DROVER_CHECK(thread.mirror().end_unblocking());
  return stopped;
}

Status HomeServer::break_off() {
  process_.recalling = true;
  process_.files.forget_all();
  if (process_.ahead) process_.ahead->lookups.forget_all();
  for (HomeThread& thread : threads_.all()) DROVER_CHECK(thread.break_off());
  return {};
}

Status HomeServer::notice_stop() {
  DROVER_CHECK(threads_.park());
  for (HomeThread& thread : threads_.all()) DROVER_CHECK(thread.hollow().stop());
  return look();
}

Status HomeServer::notice_stop_without_body() {
  DROVER_CHECK(threads_.park());
  return break_off();
}

Status HomeServer::attach(SecureChannel& channel) {
  for (HomeThread& thread : threads_.all()) thread.begin_anew();
  return change_channel(channel);
}

Status HomeServer::attach_replayed(SecureChannel& channel) {
  if (process_.ahead) process_.ahead->is_in_use = false;
  process_.timers.note_replay();
  return change_channel(channel);
}

Status HomeServer::change_channel(SecureChannel& channel) {
  process_.channel = &channel;
  if (process_.ahead) process_.ahead->lookups.forget_all();
  process_.limits.begin_anew();
  process_.writes.begin_anew();
  process_.semaphores.begin_anew();
  process_.timers.begin_anew();
  stop_.begin_anew();
  return process_.timers.adopt();
}

Status HomeServer::end_recall() {
  if (!process_.recalling) return {};
  process_.recalling = false;
  DROVER_CHECK(process_.timers.adopt());
  for (HomeThread& thread : threads_.all()) {
    // Also those that it blocks by now: what a handler blocks, the guest keeps until its end.
    for (const siginfo_t& info : std::exchange(thread.signals().untold(), {})) {
      DROVER_CHECK(thread.signals().tell(info));
    }
    if (thread.parking().awaits_call()) thread.parking().await_call();
  }
  DROVER_CHECK(notice_end());
  return threads_.rest();
}

std::optional<int> HomeServer::wait_status() const {
  if (leader().state() != HollowThread::State::kGone) return std::nullopt;
  return leader().wait_status();
}

void HomeServer::answer_ahead(const SettledFiles& settled, OrderTable orders) {
  process_.ahead.emplace(*process_.memory, process_.files, settled, std::move(orders));
}

Status HomeServer::check_caught_up() const {
  if (process_.ahead && process_.ahead->is_in_use)
    return unreachable("the state of its files has not arrived");
  return {};
}

void HomeServer::keep_unread(const Frame& frame) {
  if (process_.writes.has_credit_out()) static_cast<void>(stop_.postpone(frame));
}

}  // namespace drover
