#include "migrate/guest/rerun/rerun_calls.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>

#include "migrate/journal/call_roles.h"

namespace drover {
namespace {

MaybeAnswer answered(RerunAnswer answer) { return std::optional(std::move(answer)); }
MaybeAnswer not_yet() { return std::optional<RerunAnswer>(); }

RerunAnswer with_bytes(const CallRequest& read, ByteView bytes) {
  RerunAnswer answer{std::ssize(bytes)};
  answer.add(read.outs.front(), bytes);
  return answer;
}

// Where the body puts a mapping is nothing to P, and threads that race get other addresses.
bool repeats_barrier(const OpenCall& call, const RecordedStep& barrier) {
  if (call.number() != barrier.number()) return false;
  return call.digest == barrier.digest ||
         (call.number() == SYS_mmap &&
          std::ranges::equal(std::span(call.request.arguments).subspan(1),
                             std::span(barrier.call->arguments).subspan(1)));
}

/// Of a lookup that has a path which is not empty.
std::optional<std::uint32_t> index_of_path(const CallRequest& request) {
  const Syscall& row = syscall_row(request.number);
  if (!row.lookup) return std::nullopt;
  for (std::uint32_t index = 0; index < 2; ++index)
    if (row.arguments.at(index).kind == ArgumentKind::kString)
      return path_argument(request, index).empty() ? std::nullopt : std::optional(index);
  return std::nullopt;
}

bool asks_about_process(const CallRequest& request) {
  return request.has(CallFlag::kNoEffect) &&
         (request.has(CallFlag::kAsksOfProcess | CallFlag::kAsksOfThread | CallFlag::kAsksForIds) ||
          std::ranges::contains(std::array{SYS_prlimit64, SYS_sched_getaffinity, SYS_getpriority,
                                           SYS_sched_getscheduler, SYS_sched_getparam,
                                           SYS_sched_get_priority_max, SYS_sched_get_priority_min},
                                request.number));
}

}  // namespace

MaybeAnswer RerunCalls::answer(OpenCall& call, bool is_stalled) {
  const CallRole role = role_of_call(call.number(), call.request.arguments);
  if (role == CallRole::kAdvice) return answered(RerunAnswer{});
  if (MaybeAnswer passed = pass_barrier(call, is_stalled); !passed || *passed) return passed;
  if (!std::exchange(call.has_tried_home, true) || is_stalled) {
    if (MaybeAnswer told = ask_home(call); !told || *told) return told;
  }
  const bool transfers = role == CallRole::kRead || role == CallRole::kWrite;
  RecordedFile* const used =
      transfers ? file(static_cast<int>(call.request.arguments[0])) : nullptr;
  if (used != nullptr && used->use == RecordedFile::kOwn) return use_own_channel(call, *used);
  if (used != nullptr && used->stream != nullptr) {
    MaybeAnswer moved = role == CallRole::kRead ? read(call, *used->stream, is_stalled)
                                                : write(call, *used->stream, is_stalled);
    if (!moved || *moved) return moved;
  }
  return repeat_query(call, is_stalled);
}

bool RerunCalls::is_due(std::size_t step, OpenCall& call) const {
  if (step == kNoStep || !obligations_.allows(step)) return false;
  const std::int64_t time = obligations_.step(step).time_ns;
  if (time > clock_.now()) call.wakes_at = std::min(call.wakes_at, time);
  return time <= clock_.now();
}

// A thread may poll more often than it did, but an answer does not last for long.
MaybeAnswer RerunCalls::repeat_query(OpenCall& call, bool is_stalled) {
  constexpr std::int64_t kLifetimeNs = 100'000'000;
  const CallRequest& request = call.request;
  const std::uint64_t key =
      Obligations::key_of_query(call.number(), request.arguments, call.digest);
  const auto fds = descriptors_of_call(call.number(), request.arguments);
  const bool is_wait = role_of_call(call.number(), request.arguments) == CallRole::kWait;
  const RecordedFile* const used = fds.empty() || is_wait ? nullptr : file(fds.front());
  const RecordedStream* const stream = used != nullptr ? used->stream : nullptr;
  const bool is_of_file = stream != nullptr && (stream->facts == nullptr ||
                                                stream->facts->kind == DescriptorFacts::kRegular);
  const std::size_t since = index_of_path(request) || call.number() == SYS_pread64 ||
                                    (is_of_file && call.number() == SYS_read)
                                ? obligations_.written()
                            : is_of_file ? stream->last_written
                                         : 0;
  std::size_t index = obligations_.next_query(key, since);
  if (index == kNoStep && call.wakes_at == INT64_MAX && !is_wait) {
    index = obligations_.last_query(key, since);
    if (index != kNoStep && clock_.now() - obligations_.step(index).time_ns > kLifetimeNs)
      index = kNoStep;
  }
  const bool skips_input = call.number() == SYS_read && stream != nullptr &&
                           !stream->inputs.empty() && stream->inputs.front() < index;
  if (skips_input || !is_due(index, call) || awaits_others(index, call, is_stalled))
    return not_yet();
  DROVER_TRY(const bool is_outdated, is_outdated_by_writes(index));
  if (is_outdated) return not_yet();
  obligations_.use_query(index);
  return recorded(obligations_.step(index));
}

void RerunCalls::add_adjustments(RerunEnd& end) {
  for (const RecordedStream& stream : files_.streams()) {
    if (stream.writer_fd < 0) continue;
    const std::uint64_t revoked = stream.written.revoked_bytes();
    const Bytes& bytes = stream.written.new_bytes();
    const int fd = stream.writer_fd;
    if (stream.facts->kind == DescriptorFacts::kTerminal)
      end.repeats_output = end.repeats_output || revoked > 0;
    else if (revoked > 0)
      end.adjustments.push_back({Adjustment::kCut, fd, revoked});
    const bool is_pipe = stream.facts->kind == DescriptorFacts::kPipe;
    if (!bytes.empty())
      end.adjustments.push_back(
          {is_pipe ? Adjustment::kWriteBehind : Adjustment::kWrite, fd, 0, bytes});
  }
  // The reader of a pipe may be told that a file is complete.
  std::ranges::stable_partition(
      end.adjustments, [](const Adjustment& one) { return one.kind != Adjustment::kWriteBehind; });
}

bool RerunCalls::is_catching_up() {
  return std::ranges::any_of(files_.streams(), &WrittenStream::is_catching_up,
                             &RecordedStream::written);
}

MaybeAnswer RerunCalls::pass_barrier(OpenCall& call, bool is_stalled) {
  const std::size_t next = obligations_.next_barrier();
  if (next == kNoStep || next != obligations_.first() ||
      !repeats_barrier(call, obligations_.step(next)) || !is_due(next, call) ||
      awaits_others(next, call, is_stalled))
    return not_yet();
  obligations_.meet(next);
  return recorded(obligations_.step(next));
}

// The supervisor has a thread go on with the rest of a call that ends as kDisturbed.
MaybeAnswer RerunCalls::write(OpenCall& call, RecordedStream& stream, bool is_stalled) {
  const int fd = static_cast<int>(call.request.arguments[0]);
  const DescriptorFacts* const facts = file(fd)->facts;
  if (facts != nullptr && (facts->flags & O_ACCMODE) == O_RDONLY) return not_yet();
  if (facts != nullptr && facts->kind == DescriptorFacts::kNull)
    return answered(RerunAnswer{std::ssize(call.written)});
  const std::size_t before = obligations_.first_before_writes(stream, call.written.size());
  const bool writes_anew = stream.written.required().empty();
  if (writes_anew && !may_write_anew(stream, before)) return not_yet();
  if (!writes_anew && awaits_others(stream.written.required().front().step, call, is_stalled))
    return not_yet();
  const auto taken = stream.written.write(call.written, {before, stream.may_divide, is_stalled,
                                                         writes_anew ? room_for_new_bytes() : 0});
  if (!taken) return not_yet();
  if (writes_anew) written_anew_.insert(&stream);
  if (facts != nullptr && facts->kind == DescriptorFacts::kRegular) written_files_.insert(&stream);
  for (const std::size_t step : taken->steps) {
    obligations_.meet(step);
    stream.last_written = step + 1;
  }
  if (taken->is_short) return recorded(obligations_.step(taken->steps.front()));
  return answered(
      RerunAnswer{.result = static_cast<std::int64_t>(taken->size),
                  .end = taken->size < call.written.size() ? CallEnd::kDisturbed : CallEnd::kDone});
}

// A thread that reads and writes in turn, as that of `xz -T4` does, writes whatever its workers
// have finished. If they were behind, it would want more input first, and could not have it.
//
// And a thread that has just opened a file is about to ask what it is. It could not be told once
// another one had passed a later step.
bool RerunCalls::awaits_others(std::size_t step, OpenCall& call, bool is_stalled) const {
  const bool outdates = !writes_to_stream(call.number()) && obligations_.outdates_query(step);
  if (is_stalled || !(outdates || obligations_.precedes_write(step)) ||
      clock_.has_worked_ahead(obligations_.step(step).cpu_ns))
    return false;
  call.held_step = std::min(call.held_step, step);
  return true;
}

MaybeAnswer RerunCalls::read(OpenCall& call, RecordedStream& stream, bool is_stalled) {
  if (stream.inputs.empty() || call.request.outs.empty()) return not_yet();
  const std::size_t index = stream.inputs.front();
  const RecordedStep& step = obligations_.step(index);
  if (step.number() != SYS_read || !is_due(index, call) || awaits_others(index, call, is_stalled))
    return not_yet();
  DROVER_TRY(const Bytes all, output_of(step, journal_));
  if (std::cmp_not_equal(all.size(), step.result)) return malformed("journal: incomplete read");
  const ByteView rest = ByteView(all).subspan(stream.input_offset);
  const std::size_t size = std::min<std::size_t>(rest.size(), call.request.outs.front().capacity);
  if (size < rest.size() && (!stream.may_divide || size == 0)) return not_yet();
  stream.input_offset += size;
  if (size == rest.size()) {
    stream.inputs.pop_front();
    stream.input_offset = 0;
    obligations_.meet(index);
  }
  return answered(with_bytes(call.request, rest.first(size)));
}

// Whoever has looked at a file did so before its first revocable byte, and has seen no other ones.
//
// Beyond that, a thread that is ahead may be the one that has to take the remaining inputs. No
// other process has been told anything since, and home writes its bytes as it does collected ones.
bool RerunCalls::may_write_anew(const RecordedStream& stream, std::size_t before) const {
  const DescriptorFacts* const facts = stream.facts;
  if (facts == nullptr) return false;
  if (stream.written.is_revocable())
    return before >= stream.revocable_from && obligations_.allows(stream.written.free_from());
  const auto is_ahead_too = [&](const RecordedStream* other) {
    return other != &stream && !other->written.is_revocable();
  };
  return before == kNoStep && !obligations_.are_met() && stream.writer_fd >= 0 &&
         std::ranges::none_of(written_anew_, is_ahead_too) && !process_.can_read(facts->inode) &&
         (facts->kind == DescriptorFacts::kPipe || facts->kind == DescriptorFacts::kRegular);
}

MaybeAnswer RerunCalls::use_own_channel(const OpenCall& call, const RecordedFile& end) {
  const int mode = end.facts->flags & O_ACCMODE;
  if (call.number() != SYS_read) {
    const bool is_written = mode != O_RDONLY && end.channel->write(call.written);
    return is_written ? answered(RerunAnswer{std::ssize(call.written)}) : not_yet();
  }
  if (mode == O_WRONLY || call.request.outs.empty()) return not_yet();
  if (const auto bytes = end.channel->read(call.request.outs.front().capacity))
    return answered(with_bytes(call.request, *bytes));
  const bool would_wait = !end.channel->is_readable() && (end.facts->flags & O_NONBLOCK) != 0 &&
                          end.last_barrier <= obligations_.next_barrier();
  return would_wait ? answered(RerunAnswer{-EAGAIN}) : not_yet();
}

// P is at the end of the journal. So it is asked only what has been the same since the image, or
// what may have any value.
MaybeAnswer RerunCalls::ask_home(OpenCall& call) {
  const CallRequest& request = call.request;
  const auto fds = descriptors_of_call(call.number(), request.arguments);
  const RecordedFile* const used = fds.empty() ? nullptr : file(fds.front());
  bool may = false;
  if (const auto path = index_of_path(request)) {
    DROVER_TRY(may, may_look_up(call, *path));
    if (may && !obligations_.queries(call.digest).empty()) return look_up_again(call);
  } else if (makes_private_object(call.number(), request.arguments)) {
    may = !obligations_.awaits(call.digest);
  } else if (!fds.empty() && process_.has_made(fds.front()) && !asks_about_process(request)) {
    may = only_uses_private_objects(call.number(), request.arguments) &&
          std::ranges::all_of(fds, [this](int fd) { return process_.has_made(fd); });
  } else if (!fds.empty() && process_.has_opened(fds.front()) && !asks_about_process(request)) {
    may = only_reads_file(call.number(), request.arguments) || call.number() == SYS_epoll_ctl;
  } else if (used != nullptr && used->use == RecordedFile::kReread &&
             !asks_about_process(request) && call.number() != SYS_fcntl &&
             call.number() != SYS_close && only_reads_file(call.number(), request.arguments) &&
             (call.number() != SYS_ioctl ||
              role_of_call(SYS_ioctl, request.arguments) == CallRole::kQuery)) {
    CallRequest of_alias = request;
    of_alias.arguments[0] = static_cast<std::uint64_t>(used->alias);
    return process_.execute(call.tid, of_alias);
  } else if (role_of_call(call.number(), request.arguments) == CallRole::kOfThread ||
             request.has(CallFlag::kTellsCpuTime)) {
    may = true;
  } else {
    may = (asks_about_process(request) && !obligations_.awaits_change_of_process() &&
           (call.number() != SYS_sched_getaffinity || !obligations_.has_set_affinity())) ||
          (call.number() == SYS_getcwd && !files_.has_changed_directory() &&
           !obligations_.awaits_removal()) ||
          may_ask_about_descriptor(call);
    if (may && !tells_size(call.number()) && !obligations_.queries(call.digest).empty())
      return look_up_again(call);
  }
  return may ? process_.execute(call.tid, request) : not_yet();
}

// A link may have been replaced, or a mode set, so P's answer counts only if it is the recorded
// one. The time of the last access may differ, which is two words in each format of a status.
MaybeAnswer RerunCalls::look_up_again(const OpenCall& call) {
  constexpr std::size_t kWord = 8, kWordsOfTime = 2;
  const std::vector<std::size_t>& earlier = obligations_.queries(call.digest);
  MaybeAnswer now = process_.execute(call.tid, call.request);
  if (!now || !*now) return now;
  const Bytes& data = (*now)->data;
  for (const std::size_t index : {earlier.front(), earlier.back()}) {
    DROVER_TRY(const Bytes before, output_of(obligations_.step(index), journal_));
    if (obligations_.step(index).result != (*now)->result || before.size() != data.size())
      return not_yet();
    std::vector<std::size_t> differing;
    for (std::size_t at = 0; at < data.size(); ++at)
      if (before[at] != data[at]) differing.push_back(at / kWord);
    const std::size_t time_at = call.number() == SYS_statx ? offsetof(struct statx, stx_atime)
                                                           : offsetof(struct stat, st_atim);
    if (std::ranges::any_of(differing, [&](std::size_t word) {
          return !tells_size(call.number()) || word - time_at / kWord >= kWordsOfTime;
        }))
      return not_yet();
  }
  return now;
}

Result<bool> RerunCalls::may_look_up(const OpenCall& call, std::uint32_t path_index) {
  using State = SettledProcess::PathState;
  const CallRequest& request = call.request;
  const bool opens = request.has(CallFlag::kOpensFile);
  if (opens && (!flags_of_reading_open(call.number(), request.arguments) ||
                obligations_.awaits(call.digest)))
    return false;
  const std::string path = path_argument(request, path_index);
  const int directory =
      path_index == 0 || path.starts_with('/') ? AT_FDCWD : static_cast<int>(request.arguments[0]);
  const RecordedFile* const base = file(directory);
  const bool has_same_base =
      directory == AT_FDCWD
          ? path.starts_with('/') || !files_.has_changed_directory()
          : process_.has_opened(directory) || (base != nullptr && base->facts != nullptr);
  if (!has_same_base) return false;
  const auto flags = syscall_row(call.number()).find(ArgumentRole::kLookupFlags);
  const bool reads_link = call.number() == SYS_readlink || call.number() == SYS_readlinkat;
  const bool follows =
      !reads_link && !request.has(CallFlag::kNoFollow) &&
      (opens || !flags || (request.arguments.at(*flags) & AT_SYMLINK_NOFOLLOW) == 0);
  DROVER_TRY(const State state, process_.state_of(directory, path, follows));
  const std::vector<std::size_t>& earlier = obligations_.queries(call.digest);
  const std::size_t first =
      opens || earlier.empty() ? files_.first_skipped(call.digest) : earlier.front();
  switch (state) {
    case State::kUnchanged:
      // Through a directory that is still to be renamed, the same path leads to another file. An
      // opening is among the queries if it has failed.
      return (!opens || earlier.empty()) && !obligations_.awaits_removal(first);
    case State::kOfMachine:
    case State::kRandom:
      return !opens || earlier.empty();
    case State::kMissing:
      if (obligations_.awaits_removal() || std::ranges::any_of(earlier, [this](std::size_t index) {
            return obligations_.step(index).result != -ENOENT;
          }))
        return false;
      if (!earlier.empty() && obligations_.allows(earlier.front())) return true;
      return process_.has_always_missed(directory, path);
    case State::kUnknown:
      break;
  }
  return false;
}

// The C library asks what a descriptor is before its first write, in whichever thread.
bool RerunCalls::may_ask_about_descriptor(const OpenCall& call) {
  const CallArguments& arguments = call.request.arguments;
  const RecordedFile* const used = file(static_cast<int>(arguments[0]));
  if (used == nullptr || used->facts == nullptr ||
      used->last_barrier > obligations_.next_barrier() ||
      role_of_call(call.number(), arguments) != CallRole::kQuery)
    return false;
  if (call.number() == SYS_fcntl) return arguments[1] == F_GETFD || arguments[1] == F_GETFL;
  return call.number() == SYS_ioctl ||
         (tells_size(call.number()) && used->facts->kind != DescriptorFacts::kRegular &&
          used->facts->kind != DescriptorFacts::kOther);
}

// The recorded size or content of a file is wrong once the rerun has written other or later bytes
// there, through whichever descriptor.
Result<bool> RerunCalls::is_outdated_by_writes(std::size_t index) {
  const RecordedStep& step = obligations_.step(index);
  if (written_files_.empty()) return false;
  if (step.number() == SYS_lseek || step.number() == SYS_pread64 || step.number() == SYS_preadv) {
    const RecordedFile* const used = file(static_cast<int>(step.call->arguments[0]));
    return used != nullptr && written_anew_.contains(used->stream);
  }
  if (!tells_size(step.number())) return false;
  DROVER_TRY(const Bytes status, output_of(step, journal_));
  return std::ranges::any_of(written_files_, [&](const RecordedStream* stream) {
    return (written_anew_.contains(stream) || stream->last_written > index) &&
           is_status_of(status, stream->facts->inode);
  });
}

MaybeAnswer RerunCalls::recorded(const RecordedStep& step) {
  RerunAnswer answer{.result = step.result, .end = step.end, .outputs = step.data};
  if (!step.frame) return answered(answer);
  DROVER_TRY(const Frame frame, journal_.frame_at(*step.frame));
  DROVER_TRY(const CallReply reply, reply_in(frame));
  answer.pieces = reply.pieces;
  answer.data.assign_range(reply.data);
  return answered(std::move(answer));
}

std::size_t RerunCalls::room_for_new_bytes() {
  std::size_t used = 0;
  for (const RecordedStream* const stream : written_anew_)
    used += stream->written.new_bytes().size();
  return RerunEnd::kMostWrittenBytes - std::min(used, RerunEnd::kMostWrittenBytes);
}

}  // namespace drover
