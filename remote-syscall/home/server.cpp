#include "remote-syscall/home/server.h"

#include <algorithm>
#include <functional>
#include <iterator>

#include "common/process/threads/queued_signal.h"
#include "common/process/tracing/changed_threads.h"

namespace drover {

HomeServer::HomeServer(std::list<HollowThread>& threads, const ForeignMemory& memory,
                       SecureChannel& channel,
                       const std::array<KernelSigaction, kSignalCount>& actions,
                       CallCounters& counters, bool stopped)
    : process_{.threads = &threads,
               .gives_back_signals =
                   [this] { return std::ranges::any_of(threads_, &HomeThread::gives_back); },
               .memory = &memory,
               .channel = &channel,
               .actions = actions,
               .counters = &counters,
               .event = {}},
      told_of_stop_(stopped) {
  process_.children = &children_;
  for (HollowThread& thread : threads) threads_.emplace_back(thread, process_);
}

Result<HomeThread*> HomeServer::thread(pid_t tid) {
  for (HomeThread& thread : threads_) {
    if (thread.inner_tid() == tid) return &thread;
  }
  return malformed("message from thread " + std::to_string(tid) +
                   ", which does not belong to the process");
}

Status HomeServer::on_frame(const Frame& frame) {
  DROVER_CHECK(waits_for_end_of_stop(frame) ? postpone(frame) : serve_after_writes(frame));
  return notice_end();
}

Status HomeServer::serve(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kCall: {
      WireReader r(frame.payload);
      DROVER_TRY(HomeThread* const caller, thread(r.number<std::int32_t>()));
      DROVER_CHECK(caller->dispatcher().on_call(r));
      serve_new_threads();
      return {};
    }
    case FrameType::kChildCall:
    case FrameType::kChildState:
      return children_.on_frame(frame);
    case FrameType::kAccess: {
      DROVER_TRY(MemoryAccess m, MemoryAccess::decode(frame.payload));
      DROVER_TRY(HomeThread* const toucher, thread(m.tid));
      return toucher->dispatcher().on_access(m);
    }
    case FrameType::kMask: {
      DROVER_TRY(const auto m, decode_record<MaskMessage>(frame.payload, "mask"));
      DROVER_TRY(HomeThread* const changed, thread(m.tid));
      DROVER_TRY(const std::vector<siginfo_t> voids, changed->mirror().void_signals(m));
      if (!voids.empty()) DROVER_CHECK(take_back(m.tid, voids));
      return changed->mirror().on_mask(m);
    }
    case FrameType::kAction: {
      DROVER_TRY(const auto m, ActionMessage::decode(frame.payload));
      DROVER_TRY(HomeThread* const changer, thread(m.tid));
      return changer->mirror().on_action(m);
    }
    case FrameType::kSignal: {
      DROVER_TRY(const auto m, SignalMessage::decode(frame.payload));
      return take_back(m.tid, {m.info});
    }
    case FrameType::kExit: {
      DROVER_TRY(const auto m, decode_record<ExitMessage>(frame.payload, "exit"));
      return on_exit(m);
    }
    case FrameType::kCpuUsed: {
      DROVER_TRY(const auto m, CpuUsedMessage::decode(frame.payload));
      process_.timers.told(m);
      charge();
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
      return on_catch_up(m);
    }
    case FrameType::kAskRead: {
      DROVER_TRY(const auto m, ReadAsked::decode(frame.payload));
      return on_read_asked(m);
    }
    case FrameType::kThreads: {
      DROVER_TRY(const auto m, ThreadsMessage::decode(frame.payload));
      return on_threads(m);
    }
    case FrameType::kNeedHome: {
      DROVER_TRY(const auto m, decode_record<NeedHome>(frame.payload, "need home"));
      HomeEvent event;
      event.call = m.call;
      event.words = m.call >= 0                         ? std::string(syscall_name(m.call))
                    : m.call == NeedHome::kSignals      ? kTooManySignals
                    : m.call == NeedHome::kSharedMemory ? "access to shared memory"
                    : m.call == NeedHome::kInstruction  ? "an instruction that the node's CPU lacks"
                                                        : "a fault in the program";
      if (m.call >= 0) ++process_.counters->calls[m.call].forced_home;
      process_.event = event;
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
  DROVER_TRY(HomeThread* const thread, this->thread(message.tid));
  const bool alone = threads_.size() == 1;
  if (message.whole_process != 0 || alone) {
    process_.timers.charge(true);
    return thread->exit_process(exit_status_after_writes(message.status));
  }
  if (thread == &leader()) return malformed("the main thread cannot exit while away");
  return end_thread(*thread);
}

// What it was to have of the process's signals, another one has.
Status HomeServer::end_thread(HomeThread& thread) {
  process_.effects.happened("the exit of a thread");
  DROVER_CHECK(thread.exit());
  for (const siginfo_t& info : thread.signals().untold()) {
    if (!is_for_thread(info, leader().inner_tid())) leader().signals().untold().push_back(info);
  }
  process_.timers.thread_ended(thread.inner_tid());
  process_.rooms.take_back(thread.tid());
  const HollowThread* const hollow = &thread.hollow();
  threads_.remove_if([&](const HomeThread& other) { return &other == &thread; });
  process_.threads->remove_if([&](const HollowThread& other) { return &other == hollow; });
  return {};
}

Status HomeServer::on_threads(const ThreadsMessage& message) {
  for (auto next = std::next(threads_.begin()); next != threads_.end();) {
    HomeThread& thread = *next++;
    const bool lives = std::ranges::find(message.tids, thread.inner_tid()) != message.tids.end();
    if (!lives) DROVER_CHECK(end_thread(thread));
  }
  return {};
}

void HomeServer::serve_new_threads() {
  if (HollowThread* const made = std::exchange(process_.made, nullptr)) {
    threads_.emplace_back(*made, process_);
  }
}

Status HomeServer::on_fatal(const FatalMessage& message) {
  DROVER_CHECK(leader().hollow().stop());
  process_.files.forget_all();
  process_.ending = true;
  if (leader().hollow().state() == HollowThread::State::kGone) return {};
  // The program's own SIGKILL, or its user's, would have been P's.
  if (message.info.si_signo == SIGKILL)
    process_.writes.tell_user(
        "killed on the node where it was running, perhaps for lack of memory");
  process_.timers.charge(true);
  return leader().hollow().begin_to_die(message.info.si_signo);
}

Status HomeServer::look(bool child_signalled) {
  if (child_signalled) notice_kill();
  for (HomeThread& thread : threads_) {
    if (thread.hollow().has_untaken() || thread.gives_back() || !thread.without_room().empty())
      DROVER_CHECK(thread.look());
  }
  // The leader is waited for only after the last writes: then the parent sees the end.
  const auto look_at = [this](HomeThread& thread) {
    Status looked = thread.look();
    if (thread.hollow().state() == HollowThread::State::kGone) process_.ending = true;
    return looked;
  };
  if (child_signalled) DROVER_CHECK(look_at_changed(threads_, &HomeThread::tid, look_at));
  DROVER_CHECK(notice_end());
  if (!process_.ending) DROVER_CHECK(children_.look());
  DROVER_CHECK(follow_stop());
  DROVER_CHECK(serve_behind_writes());
  DROVER_CHECK(tend_timers());
  return notice_end();
}

// The leading thread's end is told last.
Status HomeServer::notice_end() {
  const auto gone = [](HomeThread& thread) {
    return thread.hollow().state() == HollowThread::State::kGone;
  };
  if (!process_.ending && std::ranges::none_of(threads_, gone)) return {};
  if (process_.event && process_.event->kind == HomeEvent::Kind::kEnded) return {};
  process_.ending = true;
  process_.files.forget_all();
  if (process_.ahead) process_.ahead->lookups.forget_all();
  finish_writes(/*asks_guest=*/true);
  for (HomeThread& thread : threads_) {
    if (&thread != &leader()) DROVER_CHECK(thread.hollow().await_end());
  }
  DROVER_CHECK(leader().hollow().await_end());
  HomeEvent event;
  event.kind = HomeEvent::Kind::kEnded;
  event.wait_status = leader().hollow().wait_status();
  event.executed = leader().hollow().has_executed();
  if (event.executed) {
    event.words = syscall_name(process_.exec_call);
    ++process_.counters->calls[process_.exec_call].forced_home;
    process_.timers.charge(true);
  }
  process_.event = event;
  return {};
}

Status HomeServer::rest() {
  const bool in_group_stop = stop_begun();
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.parking().park_if_due(in_group_stop));
  return {};
}

std::optional<std::chrono::milliseconds> HomeServer::time_until_park() const {
  std::optional<std::chrono::nanoseconds> least;
  for (const HomeThread& thread : threads_) {
    const auto patience = thread.parking().time_until_park();
    if (patience && (!least || *patience < *least)) least = patience;
  }
  if (!least) return std::nullopt;
  return std::chrono::ceil<std::chrono::milliseconds>(*least);
}

void HomeServer::await_call(pid_t tid) {
  if (const auto found = thread(tid)) (*found)->parking().await_call();
}

// What was taken from the thread since, and has not been told, comes after them.
Status HomeServer::take_back(pid_t tid, std::vector<siginfo_t> infos) {
  for (const siginfo_t& info : infos) {
    process_.effects.happened("signal " + std::to_string(info.si_signo));
  }
  const auto told = thread(tid);
  SignalMask kinds = 0;
  for (const siginfo_t& info : infos) kinds |= signal_bit(info.si_signo);
  if (told) {
    const auto is_younger = [&](const siginfo_t& other) {
      return (kinds & signal_bit(other.si_signo)) != 0;
    };
    std::ranges::copy_if((*told)->signals().untold(), std::back_inserter(infos), is_younger);
    std::erase_if((*told)->signals().untold(), is_younger);
  }
  std::vector<siginfo_t> to_process;
  std::erase_if(infos, [&](const siginfo_t& info) {
    const bool goes = !is_for_thread(info, leader().inner_tid());
    if (goes) to_process.push_back(info);
    return goes;
  });
  if (!to_process.empty()) DROVER_CHECK(leader().take_back(to_process));
  // What is sent to a thread ends with it.
  return told && !infos.empty() ? (*told)->take_back(infos) : Status{};
}

Status HomeServer::tell_of_changes() {
  process_.timers.notice_limit();
  return process_.limits.tell_changes(*process_.channel);
}

// A call under way that tells of CPU time is answered by what was charged before it (tell_own_cpu).
void HomeServer::charge() {
  const bool asks = std::ranges::any_of(threads_, &HomeThread::asks_for_cpu_time);
  if (!asks) process_.timers.charge(false);
}

// In a stop nothing is used, and what was due before it comes after it.
Status HomeServer::tend_timers() {
  if (process_.recalling || process_.event || process_.ending) return {};
  if (stop_begun()) return {};
  return process_.timers.tend(threads_, *process_.channel);
}

Status HomeServer::begin_recall() {
  process_.recalling = true;
  process_.files.forget_all();
  DROVER_CHECK(process_.writes.recall_credit(*process_.channel));
  Status stopped;
  for (HomeThread& thread : threads_) {
    stopped = thread.hollow().stop();
    if (stopped) continue;
    thread.is_to_stop_late();
    break;
  }
  if (stopped) stopped = children_.stop();
  if (stopped) DROVER_CHECK(serve_postponed());
  DROVER_CHECK(look());
  if (stopped && !process_.ending) stopped = children_.undo_forks();
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.mirror().end_unblocking());
  return stopped;
}

Status HomeServer::break_off() {
  process_.recalling = true;
  process_.files.forget_all();
  if (process_.ahead) process_.ahead->lookups.forget_all();
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.break_off());
  return {};
}

Status HomeServer::notice_stop() {
  DROVER_CHECK(park_threads());
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.hollow().stop());
  return look();
}

Status HomeServer::notice_stop_without_body() {
  DROVER_CHECK(park_threads());
  return break_off();
}

Status HomeServer::park_threads() {
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.hollow().park());
  return {};
}

std::vector<HollowThread*> HomeServer::resting() {
  std::vector<HollowThread*> found;
  for (HomeThread& thread : threads_) {
    const auto state = thread.hollow().state();
    const bool rests =
        state == HollowThread::State::kParked || state == HollowThread::State::kStopped;
    if (rests) found.push_back(&thread.hollow());
  }
  return found;
}

Status HomeServer::attach(SecureChannel& channel) {
  process_.channel = &channel;
  if (process_.ahead) process_.ahead->lookups.forget_all();
  process_.limits.begin_anew();
  process_.writes.begin_anew();
  process_.timers.begin_anew();
  told_of_stop_ = stop_begun();
  for (HomeThread& thread : threads_) thread.begin_anew();
  return process_.timers.adopt();
}

Status HomeServer::end_recall() {
  if (!process_.recalling) return {};
  process_.recalling = false;
  DROVER_CHECK(process_.timers.adopt());
  for (HomeThread& thread : threads_) {
    // Also those that it blocks by now: what a handler blocks, the guest keeps until its end.
    for (const siginfo_t& info : std::exchange(thread.signals().untold(), {})) {
      DROVER_CHECK(thread.signals().tell(info));
    }
    if (thread.parking().awaits_call()) thread.parking().await_call();
  }
  DROVER_CHECK(notice_end());
  return rest();
}

std::optional<int> HomeServer::wait_status() const {
  const HollowThread& leader = process_.threads->front();
  if (leader.state() != HollowThread::State::kGone) return std::nullopt;
  return leader.wait_status();
}

std::vector<siginfo_t> HomeServer::untold(pid_t tid) const {
  for (const HomeThread& thread : threads_) {
    if (thread.inner_tid() != tid) continue;
    std::vector<siginfo_t> all = thread.without_room();
    all.insert(all.end(), thread.signals().untold().begin(), thread.signals().untold().end());
    return all;
  }
  return {};
}

void HomeServer::add_unforwarded(pid_t tid, const std::vector<siginfo_t>& infos) {
  const auto found = thread(tid);
  if (!found) return;
  std::vector<siginfo_t>& untold = (*found)->signals().untold();
  untold.insert(untold.end(), infos.begin(), infos.end());
}

}  // namespace drover
