#include "remote-syscall/home/threads/dispatcher.h"

#include <sched.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <list>
#include <utility>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/file_mapping.h"
#include "remote-syscall/home/calls/trial.h"
#include "remote-syscall/home/children/vfork_children.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {
namespace {

// After mlockall(2) with MCL_FUTURE our scratch is locked. What the program maps next at an address
// has to be locked too, so P must not have an unlocked mapping there.
bool may_lock_new_memory(const HollowThread& thread) {
  const auto areas = read_memory_areas(thread.tid());
  return !areas || std::ranges::any_of(*areas, [&](const MemoryArea& area) {
    return area.flags.locked && area.range.overlaps(thread.scratch().range());
  });
}

}  // namespace

Status HomeDispatcher::on_call(WireReader& reader) {
  parking_->delay();
  DROVER_CHECK(call_->accept(reader.number<std::uint64_t>()));
  const auto signals_seen = reader.number<std::uint32_t>();
  signals_->note_seen(signals_seen);
  const auto mode = reader.number<std::uint8_t>();
  const bool goes_on = (mode & kRestartedCall) != 0;
  DROVER_CHECK(call_->receive(reader));
  process_->children->new_programs().note_call(thread_->tid(), call_->request());
  const HomeHandler handler = syscall_row(call_->request().number).handler;
  const bool is_tried =
      syscall_row(call_->request().number).trial != Trial::kNone && !is_served(handler);
  if (process_->recalling) return call_->reply(CallEnd::kHeld, kErestartnointr);
  if (!is_tried && !is_served(handler)) return call_->reply(CallEnd::kGoHome, 0);
  if ((mode & kAheadCall) != 0 && handler == HomeHandler::kReadFile) {
    DROVER_CHECK(call_->reply(CallEnd::kAnswered, 0));
    return thread_->park();  // or a long run of these would keep its signals waiting
  }
  if (!goes_on && !process_->event && signals_seen == signals_->count_told()) {
    DROVER_TRY(const bool executed, execute_in_deputy(handler));
    if (executed || !call_->active()) return {};
  }
  // A signal that crossed the call on its way, or was there before it, comes first.
  if (thread_->state() == HollowThread::State::kParked) {
    DROVER_CHECK(monitor_->stop());
    if (!call_->active() || process_->is_over(*thread_)) return {};
  }
  if (process_->event) return call_->reply(CallEnd::kHeld, kErestartnointr);
  if (signals_seen != signals_->count_told())
    return call_->reply(CallEnd::kInterrupted, kErestartnointr);

  if (is_tried) return fail_or_go_home();
  DROVER_TRY(const bool answered, look_ahead(mode));
  if (answered) return {};
  if (const int error = process_->writes.unwritten().error_of(call_->request()))
    return call_->reply(CallEnd::kDone, -error);
  DROVER_CHECK(before_execution(goes_on));
  if (const auto result = process_->children->new_programs().execute(call_->request()))
    return call_->reply(CallEnd::kDone, *result, result);
  switch (handler) {
    case HomeHandler::kMapFile:
      return map_file();
    case HomeHandler::kMakeThread:
      return asks_for_child(call_->request()) ? make_child() : make_thread();
    case HomeHandler::kUnmapShared:
      return unmap_shared();
    case HomeHandler::kExec:
      return exec();
    default:
      return execute_in_p(goes_on);
  }
}

Status HomeDispatcher::on_access(MemoryAccess& access) {
  parking_->note_activity();
  if (call_->active()) return malformed("memory access by a thread that is in a system call");
  signals_->note_seen(access.signals_seen);
  MemoryAccessed answer{thread_->inner_tid(), MemoryAccessed::End::kHeld, {}};
  if (!process_->recalling) {
    DROVER_TRY(answer.end, execute_access(access));
    if (process_->is_over(*thread_)) return {};
  }
  answer.instruction = std::move(access.instruction);
  DROVER_CHECK(process_->semaphores.before_reply(*thread_));
  DROVER_CHECK(process_->before_news());  // the guest leaves the thread of a halted body stopped
  parking_->delay();
  return process_->channel->send(type(FrameType::kAccessed), answer.encode());
}

Status HomeDispatcher::on_addition(const SemaphoreAddition& addition) {
  if (call_->active() || !process_->semaphores.are_in_use())
    return malformed("unexpected message about a semaphore");
  Status made = monitor_->stop_if_parked();
  if (made && !process_->is_over(*thread_)) made = process_->semaphores.add(*thread_, addition);
  // P has been killed before it, and so before the writes that follow.
  if (!made || process_->is_over(*thread_)) process_->writes.end();
  return made;
}

bool HomeDispatcher::is_served(HomeHandler handler) const {
  const CallRequest& request = call_->request();
  const FileHolder* const holder = process_->holder;
  if (handler == HomeHandler::kMapFile)
    return holder != nullptr && MappingCall(request.arguments).can_be_served();
  if (holder != nullptr && holder->is_in_the_way_of(request)) return false;
  const CallClass kind = classify_call(request.number, request.arguments, thread_->inner().pid);
  return kind == CallClass::kForwarded || kind == CallClass::kFollowed ||
         handler == HomeHandler::kMakeThread || handler == HomeHandler::kSharedFutex ||
         handler == HomeHandler::kUnmapShared || handler == HomeHandler::kExec;
}

/// To be called before anybody executes the call.
Status HomeDispatcher::before_execution(bool goes_on) {
  if (process_->view) DROVER_CHECK(process_->view->take_back(*thread_));
  if (process_->observer) process_->observer->before_call(thread_->inner_tid(), call_->request());
  const auto on_regular = [this] {
    return process_->files.is_regular(static_cast<int>(call_->request().arguments[0]));
  };
  return process_->effects.call_begins(*thread_, call_->request(), goes_on, on_regular);
}

// P waits for signals meanwhile: one that comes is told after the call.
Result<bool> HomeDispatcher::execute_in_deputy(HomeHandler handler) {
  if (!HomeFiles::executes(handler) || process_->changing_descriptors > 0) return false;
  if (process_->holding_positions > 0 && call_->has_flag(CallFlag::kHoldsPosition)) return false;
  const std::uint32_t told = signals_->count_told();
  DROVER_CHECK(monitor_->look());
  if (process_->is_over(*thread_) || told != signals_->count_told() || process_->event)
    return false;
  DROVER_CHECK(before_execution(false));
  const auto result = process_->files.execute(call_->request(), call_->output());
  if (!result) return false;
  DROVER_CHECK(call_->reply_with_output(*result));
  DROVER_CHECK(thread_->park());
  return true;
}

Result<bool> HomeDispatcher::look_ahead(std::uint8_t mode) {
  if ((mode & kAheadCall) == 0 || !process_->ahead || !process_->allows_shortcuts ||
      thread_->in_group_stop() || thread_->state() != HollowThread::State::kStopped) {
    return false;
  }
  DROVER_TRY(const std::optional<AnswerBatch> answers,
             process_->ahead->lookups.answer(*thread_, call_->request(), mode));
  if (!answers) return false;
  // Lookups are made with signals blocked. One that was sent before what they tell comes first.
  if (thread_->thread().may_have_queued_signals()) {
    DROVER_CHECK(thread_->park());
    DROVER_CHECK(monitor_->stop());
  }
  if (!call_->active() || process_->is_over(*thread_)) return true;
  if (answers->is_news) DROVER_CHECK(process_->before_news());
  DROVER_CHECK(process_->channel->send_soon(type(FrameType::kAnswers), answers->encode()));
  process_->ahead->is_in_use = true;
  parking_->stop_awaiting_call();
  DROVER_CHECK(call_->reply(CallEnd::kAnswered, 0));
  return true;
}

Status HomeDispatcher::execute_in_p(bool goes_on) {
  if (process_->before_call) process_->before_call(call_->request());
  DROVER_CHECK(call_->start(goes_on));
  // No sched_yield for P's sake: on a busy home it gives a whole time slice to those that compute.
  return monitor_->look();
}

Status HomeDispatcher::map_file() {
  const MappingCall call(call_->request().arguments);
  DROVER_CHECK(process_->writes.before_mapping(call.fd, process_->files, *process_->channel));
  if (call.is_of_semaphore()) process_->semaphores.forget_mappings();
  DROVER_TRY(auto result,
             call.is_of_semaphore()
                 ? process_->home_pages.map(*thread_, call, process_->files, *process_->holder)
                 : process_->holder->map(*thread_, call, process_->files, *process_->channel));
  parking_->stop_awaiting_call();
  if (result && *result >= 0 && !process_->ahead) *result &= ~kMappedSettled;
  return result ? call_->reply(CallEnd::kDone, *result, result) : fail_or_go_home();
}

Status HomeDispatcher::fail_or_go_home() {
  DROVER_TRY(const auto error, error_by_trial(*thread_, call_->request(), *process_));
  parking_->stop_awaiting_call();
  return error ? call_->reply(CallEnd::kDone, *error, error) : call_->reply(CallEnd::kGoHome, 0);
}

// To its end, whatever comes meanwhile: the body must hear of it. Private memory is only unlocked,
// since P keeps those mappings until the homecoming, as it does when the body unmaps others.
Status HomeDispatcher::unmap_shared() {
  const CallArguments& a = call_->request().arguments;
  const ForeignRange range{ForeignAddress(a[0]), ForeignAddress(a[0] + a[1])};
  if (range.overlaps(thread_->scratch().range())) return call_->reply(CallEnd::kGoHome, 0);
  DROVER_TRY(const auto areas, read_mappings(process_->memory->pid()));
  const bool is_private = std::ranges::any_of(
      areas, [&](const MemoryArea& area) { return !area.shared && area.range.overlaps(range); });
  if (is_private && may_lock_new_memory(*thread_)) return call_->reply(CallEnd::kGoHome, 0);
  process_->semaphores.forget_mappings();
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  DROVER_TRY(const std::int64_t result,
             injection.raw(is_private ? SYS_munlock : SYS_munmap, {a[0], a[1]}));
  DROVER_CHECK(injection.end());
  return call_->reply(CallEnd::kDone, result, result);
}

Status HomeDispatcher::make_thread() {
  DROVER_TRY(const auto result, add_thread(call_->request().arguments[0]));
  return result ? call_->reply(CallEnd::kDone, *result, result) : call_->reply(CallEnd::kGoHome, 0);
}

// Of what the program asks for, P's has what matters at home; the rest the body's thread has.
Result<std::optional<std::int64_t>> HomeDispatcher::add_thread(std::uint64_t wanted_flags) {
  constexpr std::uint64_t kFlags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD;
  const auto scratch = scratch_for_thread();
  if (!scratch) return std::optional<std::int64_t>();
  std::list<HollowThread>& threads = *process_->threads;
  DROVER_TRY(const std::int64_t result,
             thread_->make_another(*scratch, kFlags | (wanted_flags & CLONE_SYSVSEM), threads));
  if (result >= 0) process_->made = &threads.back();
  return std::optional(result);
}

// The child's calls are in its parent's room, and we do not wait for them.
Status HomeDispatcher::make_child() {
  if (process_->rooms.is_common(thread_->scratch())) return call_->reply(CallEnd::kGoHome, 0);
  if (process_->children->awaited()) return call_->reply(CallEnd::kHeld, kErestartnointr);
  DROVER_TRY(const std::int64_t result, process_->children->make(*thread_, call_->request()));
  process_->files.note_child();
  return call_->reply(CallEnd::kDone, result, result);
}

// The new program inherits timers and signals that wait: none may be with us. About its privileges
// see hollow_child.h.
Status HomeDispatcher::exec() {
  const bool p_has_all = process_->threads->size() == 1 && !process_->timers.any() &&
                         signals_->untold().empty() && !monitor_->keeps_signals();
  // With lost output, the exit status of the new program could be 0.
  if (!p_has_all || process_->writes.unwritten().may_lack_bytes())
    return call_->reply(CallEnd::kGoHome, 0);
  DROVER_CHECK(thread_->thread().set_options(PTRACE_O_EXITKILL | PTRACE_O_TRACESYSGOOD |
                                             PTRACE_O_TRACEEXEC));
  process_->exec_call = call_->request().number;
  return execute_in_p(false);
}

// One room is left for whatever else needs a whole one.
std::optional<Scratch> HomeDispatcher::scratch_for_thread() const {
  const CallRooms& rooms = process_->rooms;
  const std::size_t threads = process_->threads->size();
  if (threads >= most_threads_away()) return std::nullopt;
  return threads + 1 >= rooms.own_rooms() && rooms.common() ? rooms.common() : free_scratch();
}

std::optional<Scratch> HomeDispatcher::free_scratch() const {
  std::vector<bool> used(thread_->scratch().threads());
  for (const HollowThread& thread : *process_->threads) used[thread.scratch().thread()] = true;
  used.resize(process_->rooms.own_rooms());
  const auto free = std::ranges::find(used, false);
  if (free == used.end()) return std::nullopt;
  return thread_->scratch().of_thread(static_cast<std::size_t>(free - used.begin()));
}

Result<MemoryAccessed::End> HomeDispatcher::execute_access(MemoryAccess& access) {
  DROVER_CHECK(monitor_->stop_if_parked());
  if (process_->is_over(*thread_) || process_->event) return MemoryAccessed::End::kHeld;
  if (access.signals_seen != signals_->count_told()) return MemoryAccessed::End::kNotYet;
  if (process_->view) DROVER_CHECK(process_->view->take_back(*thread_));
  DROVER_CHECK(process_->effects.memory_is_touched(*thread_));
  DROVER_TRY(const MemoryAccessed::End end,
             process_->semaphores.execute(*thread_, access) ? MemoryAccessed::End::kDone
             : access.run.empty()                           ? thread_->execute(access.instruction)
                                  : thread_->execute_run(access.run, access.instruction.registers));
  if (end == MemoryAccessed::End::kDone) ++process_->counters->calls[kMemoryAccess].served;
  if (end == MemoryAccessed::End::kNotYet) DROVER_CHECK(monitor_->look());
  return end;
}

}  // namespace drover
