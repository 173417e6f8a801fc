#include "migrate/guest/rerun/rerun_waits.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <ranges>

#include "migrate/journal/call_roles.h"

namespace drover {
namespace {

/// Where the kernel would write what an argument points to; null if it is no such pointer.
const OutRange* out_range_of(const CallRequest& request, std::uint32_t index) {
  const auto at = request.target_of(Relocation::kArgument + index);
  if (!at) return nullptr;
  const auto found = std::ranges::find(request.outs, *at, &OutRange::offset);
  return found != request.outs.end() ? &*found : nullptr;
}

Bytes content_of(const CallRequest& request, const OutRange& out) {
  if (std::size_t{out.offset} + out.capacity > request.data.size()) return {};
  return std::ranges::to<Bytes>(ByteView(request.data).subspan(out.offset, out.capacity));
}

/// For a barrier that sends or receives, the event of poll(2) that it waits for; otherwise 0.
int events_needed_by(int number) {
  if (number == SYS_sendto || number == SYS_sendmsg) return POLLOUT;
  constexpr std::array kReceiving{SYS_recvfrom, SYS_recvmsg, SYS_readv, SYS_accept, SYS_accept4};
  return std::ranges::contains(kReceiving, number) ? POLLIN : 0;
}

/// Whether the kernel may have made the call wait. `file` is that of its first argument.
bool is_blocked(const CallRequest& request, const RecordedFile* file) {
  if (request.number == SYS_wait4) return (request.arguments[2] & WNOHANG) == 0;
  if (request.number == SYS_waitid) return (request.arguments[3] & WNOHANG) == 0;
  const DescriptorFacts* const facts = file != nullptr ? file->facts : nullptr;
  return (request.number == SYS_read || events_needed_by(request.number) == POLLIN) &&
         facts != nullptr && facts->kind != DescriptorFacts::kRegular &&
         (facts->flags & O_NONBLOCK) == 0;
}

}  // namespace

MaybeAnswer RerunWaits::answer(OpenCall& call) {
  const int number = call.number();
  watched_.clear();
  std::optional<RerunAnswer> found = RerunAnswer{};
  if (waits_in_epoll(number)) {
    DROVER_TRY(found, epoll(call));
    if (!found) return found;
  }
  if (number == SYS_poll || number == SYS_ppoll) found = poll(call);
  if (number == SYS_select || number == SYS_pselect6) found = select(call);
  if (found->result == 0) {
    // Nothing else tells of an event that the program did not act on, or of the end of a wait that
    // began before the image.
    const std::size_t recorded = obligations_.next_query(call.digest, 0);
    if (recorded != kNoStep &&
        (obligations_.step(recorded).result != 0 || obligations_.step(recorded).was_begun)) {
      DROVER_TRY(auto repeated, calls_.repeat_query(call, /*is_stalled=*/true));
      if (repeated) return repeated;
    }
    if (const std::int64_t deadline = call.deadline.value_or(INT64_MAX); deadline > clock_.now()) {
      call.wakes_at = std::min(call.wakes_at, deadline);
      return std::optional<RerunAnswer>();
    }
    DROVER_TRY(const bool has_nothing, may_time_out(call));
    if (!has_nothing) return std::optional<RerunAnswer>();
  }
  if (number != SYS_nanosleep && number != SYS_clock_nanosleep) add_time_left(call, *found);
  return found;
}

// These are the kernel's restart codes (signal(7), "Interruption of system calls"). A call that
// does not wait as a rule has not begun when the signal comes.
RerunAnswer RerunWaits::interrupt(const OpenCall& call, const RecordedStep* signal) {
  const int number = call.number();
  RerunAnswer answer{.result = kErestartnointr, .end = CallEnd::kInterrupted};
  const RecordedFile* const file = calls_.file(static_cast<int>(call.request.arguments[0]));
  if (role_of_call(number, call.request.arguments) == CallRole::kWait) {
    answer.result = waits_in_epoll(number) ? -EINTR : kErestartnohand;
    add_time_left(call, answer);
  } else if (signal != nullptr && signal->ended_call == number) {
    answer.result = signal->result == kErestartRestartblock ? kErestartnohand : signal->result;
  } else if (is_blocked(call.request, file)) {
    answer.result = kErestartsys;
  }
  return answer;
}

MaybeAnswer RerunWaits::epoll(OpenCall& call) {
  const int fd = static_cast<int>(call.request.arguments[0]);
  if (process_.has_made(fd)) {
    if (std::exchange(call.seen_changes, process_.changes()) == process_.changes())
      return std::optional(RerunAnswer{});
    CallRequest at_once = call.request;
    at_once.arguments[3] = 0;
    return process_.execute(call.tid, at_once);
  }
  RecordedFile* const instance = calls_.file(fd);
  if (instance == nullptr || instance->stream == nullptr || call.request.outs.empty())
    return std::optional<RerunAnswer>();
  const OutRange& out = call.request.outs.front();
  const auto is_of_stream = [&](const EpollInterest& interest) {
    const RecordedFile* const watched = calls_.file(interest.fd);
    return interest.epoll_fd == fd && (watched == nullptr || watched->use != RecordedFile::kOwn);
  };
  if (!instance->stream->inputs.empty() ||
      std::ranges::any_of(process_.facts().interests, is_of_stream))
    watched_.emplace_back(instance, POLLIN);
  Bytes events;
  std::deque<std::size_t>& inputs = instance->stream->inputs;
  if (!inputs.empty() && calls_.is_due(inputs.front(), call)) {
    DROVER_TRY(events, obligations_.events_of(inputs.front()));
    if (events.size() > out.capacity) return std::optional<RerunAnswer>();
    obligations_.meet(inputs.front());
    inputs.pop_front();
  }
  for (const EpollInterest& interest : process_.facts().interests) {
    const RecordedFile* const watched =
        interest.epoll_fd == fd ? calls_.file(interest.fd) : nullptr;
    if (instance->facts == nullptr || watched == nullptr || watched->use != RecordedFile::kOwn ||
        watched->last_barrier > obligations_.next_barrier() || (interest.events & EPOLLIN) == 0 ||
        !watched->channel->is_readable() || events.size() + sizeof(epoll_event) > out.capacity)
      continue;
    const std::uint64_t edges = watched->channel->edges();
    if (std::exchange(told_edges_[&interest], edges) == edges && (interest.events & EPOLLET) != 0)
      continue;
    const epoll_event event{EPOLLIN, {.u64 = interest.data}};
    events.append_range(std::as_bytes(std::span(&event, 1)));
  }
  RerunAnswer answer{static_cast<std::int64_t>(events.size() / sizeof(epoll_event))};
  answer.add(out, events);
  return std::optional(answer);
}

RerunAnswer RerunWaits::poll(OpenCall& call) {
  RerunAnswer answer;
  const OutRange* const out = out_range_of(call.request, 0);
  if (out == nullptr) return answer;
  Bytes all = content_of(call.request, *out);
  for (std::size_t at = 0; at < all.size(); at += sizeof(pollfd)) {
    change_record<pollfd>(std::span(all).subspan(at), [&](pollfd& one) {
      one.revents = one.fd < 0 ? short{0} : ready_events(one.fd, one.events, call);
      answer.result += one.revents != 0 ? 1 : 0;
    });
  }
  answer.add(*out, all);
  return answer;
}

RerunAnswer RerunWaits::select(OpenCall& call) {
  constexpr std::array<short, 3> kEvents{POLLIN, POLLOUT, POLLPRI};
  RerunAnswer answer;
  for (std::uint32_t set = 0; set < kEvents.size(); ++set) {
    const OutRange* const out = out_range_of(call.request, set + 1);
    if (out == nullptr) continue;
    Bytes bits = content_of(call.request, *out);
    for (std::size_t fd = 0; fd < CHAR_BIT * bits.size(); ++fd) {
      const std::byte bit = std::byte{1} << fd % CHAR_BIT;
      if ((bits[fd / CHAR_BIT] & bit) == std::byte{0}) continue;
      if (fd < call.request.arguments[0] &&
          ready_events(static_cast<int>(fd), kEvents.at(set), call) != 0)
        ++answer.result;
      else
        bits[fd / CHAR_BIT] &= ~bit;
    }
    answer.add(*out, bits);
  }
  return answer;
}

short RerunWaits::ready_events(int fd, short wanted, OpenCall& call) {
  const RecordedFile* const file = calls_.file(fd);
  const DescriptorFacts* const facts = file != nullptr ? file->facts : nullptr;
  if (process_.has_opened(fd) || (facts != nullptr && (facts->kind == DescriptorFacts::kRegular ||
                                                       facts->kind == DescriptorFacts::kNull)))
    return static_cast<short>(wanted & (POLLIN | POLLOUT));
  if (process_.has_made(fd)) {
    const Result<short> events = events_in_p(fd, wanted);
    return events ? *events : short{0};
  }
  if (file == nullptr) return 0;
  int ready = 0;
  if (file->use == RecordedFile::kOwn) {
    const int mode = facts->flags & O_ACCMODE;
    if (mode != O_WRONLY && file->channel->is_readable()) ready |= POLLIN;
    if (mode != O_RDONLY) ready |= POLLOUT;
  } else if (const RecordedStream* const stream = file->stream) {
    watched_.emplace_back(file, wanted);
    if ((wanted & POLLIN) != 0 && !stream->inputs.empty() &&
        calls_.is_due(stream->inputs.front(), call)) {
      const bool is_at_end = obligations_.step(stream->inputs.front()).result == 0;
      if (is_at_end && facts != nullptr && facts->kind == DescriptorFacts::kPipe) return POLLHUP;
      ready |= POLLIN;
    }
    const auto& writes = stream->written.required();
    if (writes.empty() ? stream->written.is_revocable()
                       : writes.front().step < obligations_.first_before_writes(*stream, 0))
      ready |= POLLOUT;
  }
  const std::size_t next = obligations_.next_barrier();
  if (next != kNoStep && next == obligations_.first()) {
    const RecordedStep& barrier = obligations_.step(next);
    if (const int event = wanted & events_needed_by(barrier.number());
        event != 0 && static_cast<int>(barrier.call->arguments[0]) == fd &&
        calls_.is_due(next, call))
      ready |= event;
  }
  return static_cast<short>(ready & wanted);
}

// An input that has not come yet in the rerun may have been there all along. It was not if the lost
// body has found nothing in the same place, or if P has nothing there even now.
Result<bool> RerunWaits::may_time_out(const OpenCall& call) {
  for (const auto& [file, wanted] : watched_) {
    const RecordedStream& stream = *file->stream;
    std::size_t next = kNoStep;
    if ((wanted & POLLIN) != 0 && !stream.inputs.empty()) next = stream.inputs.front();
    if ((wanted & POLLOUT) != 0 && !stream.written.required().empty())
      next = std::min(next, stream.written.required().front().step);
    for (auto step = std::ranges::lower_bound(file->steps, obligations_.next_barrier());
         step != file->steps.end() && *step < next; ++step) {
      const RecordedStep& call_on_it = obligations_.step(*step);
      if (call_on_it.result >= 0 && (wanted & events_needed_by(call_on_it.number())) != 0)
        next = *step;
    }
    if (obligations_.has_found_nothing(call.number(), call.request.arguments, call.digest, next))
      continue;
    if (next != kNoStep || file->facts == nullptr) return false;
    DROVER_TRY(const short events, events_in_p(file->fd, wanted));
    if (events != 0) return false;
  }
  return true;
}

// If P cannot be asked, they all may have come.
Result<short> RerunWaits::events_in_p(int fd, short wanted) {
  const pollfd one{fd, wanted, wanted};
  DROVER_TRY(const auto polled,
             process_.call(SYS_poll, {SettledProcess::kPath, 1, 0},
                           std::string(reinterpret_cast<const char*>(&one), sizeof one)));
  return polled ? record_at<pollfd>(polled->data).value_or(one).revents : wanted;
}

void RerunWaits::add_time_left(const OpenCall& call, RerunAnswer& answer) const {
  const Syscall& row = syscall_row(call.number());
  const std::int64_t ns = std::max<std::int64_t>(0, call.deadline.value_or(0) - clock_.now());
  for (const ArgumentRole role :
       {ArgumentRole::kTimespec, ArgumentRole::kTimeval, ArgumentRole::kTimeUnslept}) {
    const auto index = row.find(role);
    const OutRange* const out = index ? out_range_of(call.request, *index) : nullptr;
    if (out == nullptr) continue;
    const std::int64_t unit_ns = role == ArgumentRole::kTimeval ? 1000 : 1;
    answer.add(*out, encode_record(timespec{ns / std::nano::den, ns % std::nano::den / unit_ns}));
  }
}

}  // namespace drover
