#include "remote-syscall/guest/supervisor/body_supervisor.h"

#include <sys/ioctl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <memory>

#include "common/process/proc_status.h"
#include "common/process/threads/queued_signal.h"
#include "common/process/tracing/changed_threads.h"
#include "remote-syscall/guest/ahead/files_ahead.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"
#include "remote-syscall/guest/memory/body_limits.h"
#include "remote-syscall/guest/shortcuts/empty_polls.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"
#include "remote-syscall/guest/shortcuts/semaphore_copy.h"
#include "remote-syscall/guest/shortcuts/write_collector.h"
#include "remote-syscall/guest/supervisor/own_signals.h"

namespace drover {

namespace {

Status check_empty(const Frame& frame) {
  if (!frame.payload.empty()) return malformed("stop or continue: malformed message");
  return {};
}

/// Whether the program may learn by it what others have done.
bool is_news(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kHeartbeat:
    case FrameType::kMaskSet:
    case FrameType::kMappedContent:
    case FrameType::kContent:
    case FrameType::kCpuWatch:
    case FrameType::kAskMemory:
    case FrameType::kReply:  // its thread knows
      return false;
    default:
      return true;
  }
}

}  // namespace

BodySupervisor::BodySupervisor(Body& body, SecureChannel& channel)
    : body_(&body), channel_(&channel), cpu_(body, channel), shortcuts_(body, channel) {
  for (BodyThread& thread : body.threads)
    threads_.emplace_back(body, thread, channel, cpu_, shortcuts_);
  if (!replays()) add_shortcuts();
}

// Collected writes leave last: others can see them, and may then look at all that came before.
void BodySupervisor::add_shortcuts() {
  const auto others_make_fds = [this](const BodyThread& caller) {
    return std::ranges::any_of(threads_, [&](const ThreadSupervisor& other) {
      return &other.thread() != &caller && other.state().in_call() &&
             !other.parts().call.request().has(CallFlag::kNoEffect | CallFlag::kMakesNoFd);
    });
  };
  // The program's filters might deny the call by which P makes an addition.
  if (body_->own_filters.empty())
    shortcuts_.add(std::make_unique<SemaphoreCopy>(*body_, *channel_, shortcuts_));
  shortcuts_.add(std::make_unique<EmptyPolls>(*body_));
  shortcuts_.add(std::make_unique<OwnSignals>(*body_, threads_));
  shortcuts_.add(std::make_unique<FilesAhead>(*body_, *body_->contents, *channel_, shortcuts_,
                                              others_make_fds));
  shortcuts_.add(std::make_unique<RememberedAnswers>(*body_));
  shortcuts_.add(std::make_unique<WriteCollector>(*body_, *channel_, shortcuts_));
}

Result<ThreadSupervisor*> BodySupervisor::thread(std::int32_t home_tid) {
  for (ThreadSupervisor& thread : threads_) {
    if (thread.thread().home_tid == home_tid) return &thread;
  }
  return malformed("the home node refers to thread " + std::to_string(home_tid) +
                   ", which does not exist");
}

Status BodySupervisor::run() {
  if (must_stand_still()) return {};
  if (body_->journal != nullptr) body_->journal->note_run();
  for (ThreadSupervisor& thread : threads_) {
    if (thread.state().frozen()) DROVER_CHECK(thread.run());
    DROVER_CHECK(thread.parts().fork.remind_home());
  }
  return {};
}

Status BodySupervisor::group_stop() {
  stopped_ = true;
  return keep_still();
}

// All at once: none allocates more while another one is waited for.
Status BodySupervisor::pause() {
  paused_ = true;
  DROVER_CHECK(put_back_delayed());
  for (ThreadSupervisor& thread : threads_)
    if (!ended() && thread.parts().control.may_run())
      DROVER_CHECK(thread.parts().control.begin_to_stop());
  return keep_still();
}

Status BodySupervisor::keep_still() {
  if (!must_stand_still()) return {};
  DROVER_CHECK(put_back_delayed());
  for (ThreadSupervisor& thread : threads_) {
    const bool has_run = body_->is_held && thread.parts().control.may_run();
    if (!ended()) DROVER_CHECK(thread.parts().control.group_stop());
    if (has_run) ran_until_ = std::chrono::steady_clock::now();
  }
  forget_ended();
  return shortcuts_.flush();
}

Status BodySupervisor::hold() {
  body_->is_held = true;
  DROVER_CHECK(group_stop());
  for (ThreadSupervisor& thread : threads_)
    DROVER_CHECK(thread.parts().control.interrupt_mask_change());
  return {};
}

Status BodySupervisor::while_stopped(const std::function<Status()>& work) {
  std::vector<ThreadSupervisor*> held;
  Status outcome = put_back_delayed();
  for (ThreadSupervisor& thread : threads_) {
    if (!outcome || ended() || !thread.state().is(RunState::kRunning)) continue;
    outcome = thread.parts().control.group_stop();
    held.push_back(&thread);
  }
  if (outcome) outcome = ended() ? process_gone("the process has exited") : work();
  for (ThreadSupervisor* thread : held) {
    if (must_stand_still() || ended() || thread->state().gone() || !thread->state().frozen())
      continue;
    if (const Status runs = thread->run(); !runs) outcome = runs;
  }
  forget_ended();
  return outcome;
}

// Also those that had been stopped for a move that came to nothing.
Status BodySupervisor::group_continue() {
  if (!std::exchange(stopped_, false))
    return malformed("request to continue a process that is not stopped");
  return run();
}

Status BodySupervisor::freeze(const std::function<Result<Frame>()>& next_word) {
  DROVER_CHECK(put_back_delayed());
  for (ThreadSupervisor& thread : threads_)
    DROVER_CHECK(thread.parts().control.interrupt_mask_change());
  while (awaits_home() && !ended()) {
    DROVER_TRY(const Frame frame, next_word());
    DROVER_CHECK(on_frame(frame));
  }
  if (exiting()) return {};
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().mapper.give_up());
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().vfork.freeze());
  // All at once: none runs on while another one is waited for.
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().control.begin_to_stop());
  for (ThreadSupervisor& thread : threads_) {
    if (ended()) return {};
    DROVER_CHECK(thread.parts().control.freeze(thread.parts().call.sent()));
  }
  forget_ended();
  DROVER_CHECK(shortcuts_.on_freeze());
  DROVER_CHECK(shortcuts_.flush());
  DROVER_CHECK(shortcuts_.tell_counts());
  return release_files();
}

Status BodySupervisor::beat() {
  if (frozen() || ended()) return {};
  DROVER_CHECK(release_files());
  DROVER_CHECK(shortcuts_.tell_counts());
  DROVER_CHECK(notice_signal_from_node());
  if (body_->journal != nullptr) DROVER_CHECK(body_->journal->beat());
  return cpu_.beat();
}

// One that is blocked, or finds all threads waiting for home, causes no stop. Ours go to threads.
Status BodySupervisor::notice_signal_from_node() {
  const auto status = ProcStatus::read(body_->pid);
  if (!status || exiting() || !asks_to_leave(status->hexadecimal("ShdPnd").value_or(0))) return {};
  return threads_.front().parts().home.send_need_home(NeedHome::kSignalOnNode);
}

std::optional<Shortcut::Clock::time_point> BodySupervisor::due() const {
  const auto due = shortcuts_.due();
  return delayed_ ? std::min(delayed_->until, due.value_or(delayed_->until)) : due;
}

Status BodySupervisor::run_due() {
  if (delayed_ && (Shortcut::Clock::now() >= delayed_->until || !is_worth_delay(delayed_->call))) {
    const seccomp_notif call = std::exchange(delayed_, std::nullopt)->call;
    if (still_waits(*body_, call)) DROVER_CHECK(dispatch(call));
  }
  for (const seccomp_notif& call : std::exchange(not_admitted_, {}))
    if (still_waits(*body_, call)) DROVER_CHECK(dispatch_if_admitted(call));
  return shortcuts_.run_due();
}

bool BodySupervisor::is_worth_delay(const seccomp_notif& notification) {
  if (notification.data.nr != SYS_tgkill || body_->journal == nullptr) return false;
  const ThreadSupervisor* const caller = caller_of(notification);
  return caller != nullptr &&
         OwnSignals(*body_, threads_)
             .can_answer_soon(
                 {SYS_tgkill, notified_arguments(notification.data), caller->thread()});
}

Status BodySupervisor::dispatch_if_admitted(const seccomp_notif& notification) {
  const ThreadSupervisor* const caller = caller_of(notification);
  if (caller != nullptr && body_->journal != nullptr && !caller->parts().has_child()) {
    const CallArguments arguments = notified_arguments(notification.data);
    DROVER_TRY(const bool is_admitted,
               body_->journal->admits({notification.data.nr, arguments, caller->thread()}));
    if (!is_admitted) {
      not_admitted_.push_back(notification);
      return {};
    }
  }
  return dispatch(notification);
}

Status BodySupervisor::put_back_delayed() {
  for (const seccomp_notif& call : std::exchange(not_admitted_, {})) DROVER_CHECK(put_back(call));
  return delayed_ ? put_back(std::exchange(delayed_, std::nullopt)->call) : Status{};
}

Status BodySupervisor::put_back(const seccomp_notif& notification) {
  ThreadSupervisor* const caller = caller_of(notification);
  return caller != nullptr && still_waits(*body_, notification) ? caller->put_back(notification)
                                                                : Status{};
}

Status BodySupervisor::release_files_before(const seccomp_data& call) {
  constexpr int kMappingsBetweenReleases = 32;
  // Input is often mapped only to be parsed, and home watches it for writers until it is released.
  constexpr std::chrono::milliseconds kAfterData{50};
  const CallArguments a = notified_arguments(call);
  const auto now = std::chrono::steady_clock::now();
  const bool is_due =
      (call.nr == SYS_mmap && ++mappings_since_release_ >= kMappingsBetweenReleases) ||
      (release_due_ && now >= *release_due_);
  // The guest does not see munmap(2), so P may hold a file for longer than the program does. These
  // calls could tell; the guest looks at the body's mappings before it forwards one.
  const bool could_tell =
      call_has(call.nr, a, CallFlag::kLocksDescription | CallFlag::kOpensToWrite) ||
      limits_mappings(call.nr, a);
  if (is_due || could_tell) DROVER_CHECK(release_files());
  if (call.nr == SYS_mmap && !MappingCall(a).is_of_code()) release_due_ = now + kAfterData;
  return {};
}

Status BodySupervisor::release_files() {
  const auto is_mapping = [](ThreadSupervisor& thread) {
    return thread.parts().mapper.is_mapping();
  };
  if (body_->files == nullptr || replays() || std::ranges::any_of(threads_, is_mapping)) return {};
  mappings_since_release_ = 0;
  release_due_.reset();
  return body_->files->release_unmapped();
}

Status BodySupervisor::on_content(const Frame& frame) {
  if (body_->files == nullptr)
    return malformed("the home node refers to a file that is not mapped");
  DROVER_CHECK(body_->files->on_frame(frame));
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().mapper.map_if_here());
  return keep_still();
}

bool BodySupervisor::awaits_home() const {
  return std::ranges::any_of(threads_, &ThreadSupervisor::awaits_home);
}

Status BodySupervisor::on_notification() {
  DROVER_TRY(const auto notification, receive_call());
  if (!notification) return {};
  if (delayed_ || !is_worth_delay(*notification)) return dispatch_if_admitted(*notification);
  delayed_ = {*notification, Shortcut::Clock::now() + OwnSignals::kBriefCall};
  return {};
}

Result<std::optional<seccomp_notif>> BodySupervisor::receive_call() {
  seccomp_notif notification{};
  if (ioctl(body_->listener.get(), SECCOMP_IOCTL_NOTIF_RECV, &notification) != 0) {
    if (errno == ENOENT || errno == EINTR || errno == EAGAIN) return std::optional<seccomp_notif>();
    return errno_error("receive a system call from the remote process");
  }
  wake_ups_.note_call(body_->listener, notification);
  return std::optional(notification);
}

Status BodySupervisor::dispatch(const seccomp_notif& notification) {
  ThreadSupervisor* const caller = caller_of(notification);
  if (caller == nullptr) return {};
  DROVER_CHECK(release_files_before(notification.data));
  DROVER_CHECK(caller->dispatch(notification));
  return caller->local_calls().wants_clocks_unhooked() ? unhook_clocks() : Status{};
}

ThreadSupervisor* BodySupervisor::caller_of(const seccomp_notif& notification) {
  const auto tid = static_cast<pid_t>(notification.pid);
  for (ThreadSupervisor& thread : threads_)
    if (thread.thread().tid == tid || thread.parts().fork.has_copy(tid)) return &thread;
  return nullptr;
}

// A child of vfork(2) is not stopped with the threads: then the next reading tries again.
Status BodySupervisor::unhook_clocks() {
  const auto runs_child = [](ThreadSupervisor& thread) { return thread.parts().vfork.has_child(); };
  if (!body_->vdso_hooks.has_removable() || std::ranges::any_of(threads_, runs_child)) return {};
  const Status removed = while_stopped([this]() -> Status {
    // Or they go at the vDSO's first RDTSC.
    if (frozen()) DROVER_CHECK(body_->instruction_traps.remove(*body_));
    return body_->vdso_hooks.remove_clocks(body_->memory, threads_.size() == 1);
  });
  body_->journal->note_clocks_unhooked();
  return ended() ? Status{} : removed;
}

Status BodySupervisor::look() {
  bool over = ended();
  DROVER_CHECK(look_at_changed(
      threads_, [](const ThreadSupervisor& thread) { return thread.thread().tid; },
      [&](ThreadSupervisor& thread) {
        Status looked = over ? Status{} : thread.look();
        over = over || thread.state().died();
        return looked;
      }));
  forget_ended();
  return {};
}

Status BodySupervisor::tend_long_calls() {
  if (ended()) return {};
  for (ThreadSupervisor& thread : threads_) {
    DROVER_CHECK(thread.parts().fork.check_progress());
    if (std::chrono::steady_clock::now() - thread.parts().call.sent() >= kLongCall)
      DROVER_CHECK(thread.stop_in_call());
    if (thread.state().died()) break;
  }
  return {};
}

bool BodySupervisor::has_calls_to_tend() {
  return std::ranges::any_of(threads_, [](ThreadSupervisor& thread) {
    return thread.state().waits_in_kernel() || thread.parts().fork.has_child();
  });
}

// Those that have left. If one has died, so has the body.
void BodySupervisor::forget_ended() {
  if (ended()) return;
  for (auto thread = threads_.begin(); thread != threads_.end();) {
    if (!thread->state().gone()) {
      ++thread;
      continue;
    }
    const pid_t tid = thread->thread().tid;
    body_->cpu.forget(thread->thread().home_tid);
    thread = threads_.erase(thread);
    body_->threads.remove_if([&](const BodyThread& other) { return other.tid == tid; });
  }
}

Status BodySupervisor::on_frame(const Frame& frame) {
  if (body_->journal != nullptr) body_->journal->note_frame(frame);
  DROVER_TRY(const bool taken, shortcuts_.on_frame(frame));
  if (taken) return {};
  if (is_news(frame)) DROVER_CHECK(shortcuts_.on_news());
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kHeartbeat:
      return {};
    case FrameType::kReply: {
      WireReader r(frame.payload);
      DROVER_TRY(const OutcomeHead head, OutcomeHead::decode(r));
      DROVER_TRY(ThreadSupervisor* const caller, thread(head.tid));
      DROVER_CHECK(caller->forwarded_calls().on_reply(frame.payload));
      DROVER_CHECK(supervise_new_thread());
      return keep_still();
    }
    case FrameType::kChildReply: {
      DROVER_TRY(const auto message, ChildReply::decode(frame.payload));
      for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.on_child_reply(message));
      return keep_still();
    }
    case FrameType::kMaskSet: {
      DROVER_TRY(const auto message, decode_record<MaskSet>(frame.payload, "mask set"));
      DROVER_TRY(ThreadSupervisor* const changed, thread(message.tid));
      DROVER_CHECK(changed->on_mask_set());
      return keep_still();
    }
    case FrameType::kAccessed: {
      DROVER_TRY(const auto answer, MemoryAccessed::decode(frame.payload));
      DROVER_TRY(ThreadSupervisor* const toucher, thread(answer.tid));
      return toucher->parts().access.finish(answer, must_stand_still());
    }
    case FrameType::kMappedContent:
    case FrameType::kContent:
      return on_content(frame);
    case FrameType::kStop:
      DROVER_CHECK(check_empty(frame));
      return group_stop();
    case FrameType::kContinue:
      DROVER_CHECK(check_empty(frame));
      return group_continue();
    case FrameType::kSignal: {
      DROVER_TRY(const auto message, SignalMessage::decode(frame.payload));
      return on_signal(message);
    }
    case FrameType::kSchedule: {
      DROVER_TRY(const auto message, ScheduleMessage::decode(frame.payload));
      return on_schedule(message);
    }
    case FrameType::kCpuWatch: {
      DROVER_TRY(const auto message, CpuWatchMessage::decode(frame.payload));
      return cpu_.watch(message);
    }
    case FrameType::kAskMemory: {
      DROVER_TRY(const auto asked, MemoryAsked::decode(frame.payload));
      return tell_memory(asked);
    }
    case FrameType::kMemoryWritten: {
      DROVER_TRY(const auto written, MemoryBytes::decode(frame.payload));
      // If it has no memory there by now, whoever wrote it has come too late.
      static_cast<void>(
          body_->memory.write_as_process(ForeignAddress(written.address), written.data));
      return {};
    }
    case FrameType::kLimits: {
      DROVER_TRY(const auto limits, decode_record<MemoryLimits>(frame.payload, "limits"));
      return limit_body(*body_, limits);
    }
    default:
      return malformed("unexpected message " + std::to_string(frame.type) + " from the home node");
  }
}

// As the program itself could read it, and no more.
Status BodySupervisor::tell_memory(const MemoryAsked& asked) const {
  Bytes pages(asked.size);
  const std::size_t there = body_->memory.read_as_process(ForeignAddress(asked.address), pages);
  return channel_->send(type(FrameType::kMemory), std::as_bytes(std::span(&asked.address, 1)),
                        ByteView(pages).first(there / kPageSize * kPageSize));
}

// One that has just ended needs none.
Status BodySupervisor::on_schedule(const ScheduleMessage& message) {
  const auto found = std::ranges::find(body_->threads, message.tid, &BodyThread::home_tid);
  if (found == body_->threads.end()) return {};
  found->schedule = message.schedule;
  apply_schedule(*body_, *found);
  return {};
}

// A call that was answered may have made a thread.
Status BodySupervisor::supervise_new_thread() {
  if (body_->threads.size() == threads_.size()) return {};
  ThreadSupervisor& made =
      threads_.emplace_back(*body_, body_->threads.back(), *channel_, cpu_, shortcuts_);
  return must_stand_still() ? Status{} : made.run();
}

// A thread that has ended meanwhile cannot take one of the process's: home gives it to another.
Status BodySupervisor::on_signal(const SignalMessage& message) {
  const auto told = thread(message.tid);
  if (told && !(*told)->state().leaving()) return (*told)->on_signal(message);
  if (is_for_thread(message.info, body_->home_pid)) return {};
  SignalMessage back = message;
  back.tid = body_->home_pid;
  return channel_->send(type(FrameType::kSignal), encode_record(back));
}

bool BodySupervisor::frozen() const {
  return std::ranges::all_of(threads_, &RunState::frozen, &ThreadSupervisor::state);
}
bool BodySupervisor::ended() const {
  return std::ranges::any_of(threads_, &RunState::died, &ThreadSupervisor::state);
}
bool BodySupervisor::exiting() const {
  return std::ranges::any_of(threads_, &RunState::exiting, &ThreadSupervisor::state);
}

Status BodySupervisor::declare_anew() {
  ThreadsMessage all;
  for (const BodyThread& thread : body_->threads) all.tids.push_back(thread.home_tid);
  DROVER_CHECK(channel_->send(type(FrameType::kThreads), all.encode()));
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().home.send_mask(false));
  for (std::int32_t signal = 1; signal <= kSignalCount; ++signal) {
    if (signal == SIGKILL || signal == SIGSTOP) continue;
    const ActionMessage action{signal, body_->home_pid,
                               body_->actions[static_cast<std::size_t>(signal - 1)]};
    DROVER_CHECK(channel_->send(type(FrameType::kAction), encode_record(action)));
  }
  return {};
}

SignalsOfThreads BodySupervisor::undelivered() const {
  SignalsOfThreads all;
  for (const ThreadSupervisor& thread : threads_) {
    all[thread.thread().home_tid] = thread.parts().signals.undelivered();
  }
  return all;
}

void BodySupervisor::adopt(const SignalsOfThreads& signals) {
  for (ThreadSupervisor& thread : threads_) {
    const auto found = signals.find(thread.thread().home_tid);
    if (found != signals.end()) thread.parts().signals.adopt(found->second);
  }
}

}  // namespace drover
