#include "remote-syscall/home/calls/call.h"

#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/process/injection/injection.h"
#include "common/process/interrupted/short_transfer.h"
#include "remote-syscall/file_mapping.h"
#include "remote-syscall/home/calls/poll_timers.h"
#include "remote-syscall/home/hollow/schedules.h"
#include "remote-syscall/immediate_poll.h"

namespace drover {
namespace {

/// Reads P's scratch for the marshalling.
class ScratchReader final : public MemoryReader {
 public:
  explicit ScratchReader(const ForeignMemory& memory) : memory_(memory) {}
  Result<std::size_t> read(ForeignAddress from, std::span<std::byte> into) override {
    return memory_.read_some(from, into);
  }

 private:
  const ForeignMemory& memory_;
};

std::optional<Bytes> output_notes_after(HomeProcess& process, const CallRequest& request,
                                        CallEnd end, std::int64_t result) {
  if (!process.ahead || !process.allows_shortcuts) return std::nullopt;
  process.ahead->outputs.note_call(request);
  if (end != CallEnd::kDone || process.recalling || process.changing_descriptors > 0 ||
      process.writes.unwritten().may_lack_bytes())
    return std::nullopt;
  std::optional<Bytes> notes = process.ahead->outputs.notes_after(request, result);
  if (notes) process.ahead->is_in_use = true;
  return notes;
}

/// Lets the supervisor repeat the reply that follows, if it is that of a poll that found nothing.
Status announce_empty_poll(HomeProcess& process, const HollowThread& thread,
                           const CallRequest& request) {
  if (!process.allows_shortcuts || process.recalling ||
      !is_immediate_poll(request.number, request.arguments))
    return {};
  const auto quiet = time_without_timers(thread.tid(), static_cast<int>(request.arguments[0]));
  if (quiet.count() == 0) return {};
  const EmptyPoll poll{thread.inner_tid(), static_cast<std::uint32_t>(quiet.count())};
  return process.channel->send_soon(type(FrameType::kPollIsEmpty), encode_record(poll));
}

}  // namespace

bool opened_own_memory(pid_t process, std::int64_t fd) {
  const std::string link = "/proc/" + std::to_string(process) + "/fd/" + std::to_string(fd);
  char target[256];
  const ssize_t n = readlink(link.c_str(), target, sizeof target);
  if (n <= 0) return false;
  const std::string_view path(target, static_cast<std::size_t>(n));
  if (!path.starts_with("/proc/")) return false;
  // Its /proc may be that of our pid namespace or of its own.
  const auto is_below = [&](pid_t id) {
    return path.starts_with("/proc/" + std::to_string(id) + "/");
  };
  if (!is_below(process) && !is_below(InnerIds::of(process).pid)) return false;
  // Only now: the server of another file system may be the program, which waits for us.
  struct statfs fs {};
  if (statfs(link.c_str(), &fs) != 0 || fs.f_type != PROC_SUPER_MAGIC) return false;
  const std::string_view name = path.substr(path.rfind('/') + 1);
  for (const char* own :
       {"cmdline", "environ", "auxv", "maps", "smaps", "smaps_rollup", "numa_maps", "pagemap",
        "mem", "map_files", "clear_refs", "syscall", "stack", "wchan"}) {
    if (name == own) return true;
  }
  return false;
}

Status read_returned(const CallRequest& request, std::int64_t result, const ForeignMemory& memory,
                     ForeignAddress room, CallReply& reply, Bytes& data) {
  ScratchReader reader(memory);
  DROVER_TRY(const std::size_t total,
             pieces_to_return(request, result, reader, room, reply.pieces));
  data.resize(total);
  std::size_t at = 0;
  for (const Piece& piece : reply.pieces) {
    DROVER_CHECK(memory.read(room + piece.offset, std::span(data).subspan(at, piece.length)));
    at += piece.length;
  }
  reply.data = data;
  return {};
}

Status HomeCall::accept(std::uint64_t sequence) {
  if (call_.active) return malformed("system call from a thread that is already in one");
  if (sequence <= call_.sequence) return malformed("duplicate system call");
  call_.sequence = sequence;
  return {};
}

Status HomeCall::receive(WireReader& reader) {
  DROVER_CHECK(call_.request.decode(reader));
  call_.flags = flags_of_call(call_.request.number, call_.request.arguments);
  call_.active = true;
  return {};
}

void HomeCall::forget() {
  end_call();
  call_ = {};
}

Status HomeCall::start(bool goes_on) {
  if (!find_room()) return reply(CallEnd::kGoHome, 0);
  call_.disturbed = false;
  signal_told_ = false;
  parking_->stop_awaiting_call();
  call_.changes_descriptors = has_flag(CallFlag::kChangesFds);
  call_.holds_position = has_flag(CallFlag::kHoldsPosition);
  if (call_.changes_descriptors) ++process_->changing_descriptors;
  if (call_.holds_position) ++process_->holding_positions;
  process_->files.before_in_p(call_.request);
  call_.timer_change = process_->timers.before(call_.request);
  return goes_on ? thread_->start_again(call_.request) : thread_->start(call_.request);
}

Status HomeCall::disturb() {
  if (!call_.active || thread_->state() != HollowThread::State::kCalling) return {};
  call_.disturbed = true;
  return thread_->begin_to_stop();
}

Status HomeCall::settle(std::int64_t result) {
  if (!call_.active) return {};
  if (is_disturbed(result)) return reply_disturbed(result);
  // A security module may forbid only the traced to execute a program (SELinux: process ptrace).
  if (result == -EPERM && is_exec(call_.request.number)) return reply(CallEnd::kGoHome, 0);
  if (has_flag(CallFlag::kOpensFile) && result >= 0 &&
      opened_own_memory(process_->memory->pid(), result)) {
    DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
    DROVER_CHECK(injection.call("close", SYS_close, {static_cast<std::uint64_t>(result)}));
    return reply(CallEnd::kGoHome, 0);
  }
  if (has_flag(CallFlag::kOpensFile) && result >= 0)
    process_->files.note_opened(static_cast<int>(result));
  result = process_->writes.unwritten().result_of(call_.request, result);
  // With a signal that takes the process home it runs no further: what it is to do, it does there.
  return reply(process_->event ? CallEnd::kHeld : CallEnd::kDone, result, result);
}

Status HomeCall::reply_disturbed(std::int64_t came_to) {
  const bool waits_in_thread =
      came_to == kErestartRestartblock && !has_flag(CallFlag::kNoRestartSyscall);
  const bool later = process_->recalling || process_->event.has_value();
  parking_->await_call();
  std::int64_t goes_on = came_to;
  if (came_to == -EINTR || (came_to == kErestartRestartblock && !waits_in_thread)) {
    goes_on = kErestartnohand;
  }
  return reply(later ? CallEnd::kHeld : CallEnd::kDisturbed, goes_on, came_to);
}

Status HomeCall::reply(CallEnd end, std::int64_t result, std::optional<std::int64_t> came_to) {
  CallReply reply;
  reply.result = result;
  const bool began = came_to && *came_to != kErestartnointr;
  if (began) {
    DROVER_CHECK(read_returned(call_.request, *came_to, *process_->memory, room_, reply, out_));
    process_->timers.after(call_.request, thread_->inner_tid(), call_.timer_change, reply.result,
                           out_);
  }
  if (began && *came_to != kErestartRestartblock) process_->rooms.take_back(thread_->tid());
  if (began && *came_to == 0) DROVER_CHECK(tell_of_changes());
  if (end == CallEnd::kInterrupted) parking_->stop_awaiting_call();
  if (began || end == CallEnd::kAnswered) ++process_->counters->calls[call_.request.number].served;
  return send_reply(end, reply);
}

Status HomeCall::reply_with_output(std::int64_t result) {
  CallReply reply;
  reply.result = result;
  if (!out_.empty()) {
    reply.pieces.push_back(
        {call_.request.outs.front().offset, static_cast<std::uint32_t>(out_.size())});
  }
  reply.data = out_;
  ++process_->counters->calls[call_.request.number].served;
  parking_->stop_awaiting_call();
  return send_reply(CallEnd::kDone, reply);
}

// A call that the kernel is to go on with by restart_syscall(2) keeps the room that it has.
bool HomeCall::find_room() {
  room_ = thread_->scratch().data();
  const CallRequest& request = call_.request;
  if (!process_->rooms.is_common(thread_->scratch()) || request.layout_size == 0) return true;
  const auto lent = process_->rooms.lend(thread_->tid(), request.layout_size);
  if (lent) thread_->place_next_call(room_ = *lent);
  return lent.has_value();
}

bool HomeCall::is_disturbed(std::int64_t result) const {
  if (is_restart(result)) return true;
  if (signal_told_ || !(process_->recalling || call_.disturbed)) return false;
  const CallRequest& request = call_.request;
  if (result == -EINTR) return is_made_again_after_eintr(request.number);
  const ArgumentKind data = syscall_row(request.number).arguments[1].kind;
  const bool counts_bytes = data != ArgumentKind::kIovecIn && data != ArgumentKind::kMessageIn &&
                            data != ArgumentKind::kMessageOut;
  const bool complete = counts_bytes && result == static_cast<std::int64_t>(request.arguments[2]);
  return result > 0 && !complete &&
         may_be_cut_short(request.number, request.arguments[2], request.arguments[3]) &&
         transfers_wait(process_->memory->pid(), static_cast<int>(request.arguments[0]));
}

/// The call has succeeded: tells the guest what the body is to follow.
Status HomeCall::tell_of_changes() {
  SecureChannel& channel = *process_->channel;
  if (call_.timer_change) DROVER_CHECK(process_->timers.tell(channel));
  if (has_flag(CallFlag::kChangesLimits)) DROVER_CHECK(process_->limits.tell_changes(channel));
  if (!has_flag(CallFlag::kChangesSchedule)) return {};
  return tell_schedules(call_.request, thread_->inner_tid(), *process_->threads, channel);
}

/// Changes a reply so that the thread stands still with it. Not one that the guest has to act on,
/// which tells nothing of others.
void HomeCall::hold(CallEnd& end, CallReply& reply) const {
  const HomeHandler handler = syscall_row(call_.request.number).handler;
  if (end == CallEnd::kGoHome || handler == HomeHandler::kMakeThread ||
      handler == HomeHandler::kUnmapShared) {
    return;
  }
  // That P has mapped the file is nothing to the program.
  if (end == CallEnd::kAnswered || handler == HomeHandler::kMapFile) reply.result = kErestartnointr;
  end = CallEnd::kHeld;
}

Status HomeCall::send_reply(CallEnd end, CallReply& reply) {
  DROVER_CHECK(process_->semaphores.before_reply(
      *thread_, end == CallEnd::kDone && (reply.result == 0 || reply.result == -EAGAIN)));
  // A settled file is no news. Or each library that is loaded would cost a look at all the others.
  const bool is_settled = call_.request.number == SYS_mmap && end == CallEnd::kDone &&
                          reply.result >= 0 && (reply.result & kMappedSettled) != 0;
  // What was answered ahead has had its look, if it is news.
  const bool is_news = !is_settled && end != CallEnd::kAnswered;
  DROVER_TRY(const bool may_run,
             !is_news && !process_->is_halted ? Result<bool>(true) : process_->before_news());
  if (!may_run) hold(end, reply);
  if (end == CallEnd::kHeld && reply.result > 0 && !is_disturbed(reply.result))
    end = CallEnd::kDoneAndHeld;
  WireWriter head;
  OutcomeHead{thread_->inner_tid(), call_.sequence, end}.encode(head);
  reply.encode_head(head);
  end_call();
  parking_->note_reply();
  SecureChannel& channel = *process_->channel;
  if (end == CallEnd::kDone && reply.result == 0)
    DROVER_CHECK(announce_empty_poll(*process_, *thread_, call_.request));
  const auto notes = output_notes_after(*process_, call_.request, end, reply.result);
  if (!notes) return channel.send(type(FrameType::kReply), head.data(), reply.data);
  if (const auto fd = process_->ahead->outputs.new_file())
    DROVER_CHECK(process_->writes.offer(*fd, thread_->inner_tid(), process_->files, channel));
  DROVER_CHECK(channel.send_soon(type(FrameType::kReply), head.data(), reply.data));
  return channel.send(type(FrameType::kOutputNotes), *notes);
}

void HomeCall::end_call() {
  call_.active = false;
  if (std::exchange(call_.changes_descriptors, false)) --process_->changing_descriptors;
  if (std::exchange(call_.holds_position, false)) --process_->holding_positions;
}

}  // namespace drover
