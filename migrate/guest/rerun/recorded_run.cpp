#include "migrate/guest/rerun/recorded_run.h"

#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <ranges>

#include "common/keepalive.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/memory_access.h"

namespace drover {
namespace {

class RunReader {
 public:
  RunReader(StoredJournal& journal, RecordedRun::Start start)
      : journal_(journal), pid_(start.pid), now_{start.time_ns, 0} {
    for (const auto& [tid, mask] : start.blocked) threads_[tid].blocked = mask;
  }

  Status take(JournalEntry entry);
  Status take_frame(std::uint64_t position, const Frame& frame);
  Result<RecordedRun> finish();

 private:
  using Kind = JournalEntry::Kind;

  struct Thread {
    std::optional<RecordedStep> request;  // that has no reply yet
    std::uint64_t sequence = 0;
    std::optional<std::size_t> place;  // of its step, if that counts from the request
    std::vector<std::size_t> signals;  // that have come during it
    SignalMask blocked = 0;
    SignalMask blocked_until_answer = 0;
  };

  Status take_request(const JournalEntry& entry);
  Status take_reply(std::uint64_t position, const Frame& frame);
  Status take_signal(const Frame& frame);
  void take_mark(const JournalEntry& entry);
  Result<RecordedStep> step_of(const JournalEntry& entry) const;
  void add(RecordedStep step);
  void drop_own_signals();

  StoredJournal& journal_;
  std::int32_t pid_;
  RecordedRun::Mark now_;
  RecordedRun run_;
  std::map<std::int32_t, Thread> threads_;
  std::optional<RecordedStep> last_mapping_;
};

Status RunReader::take(JournalEntry entry) {
  keep_alive();
  if (run_.steps.size() + run_.marks.size() + run_.descriptions.size() >
      3 * RecordedRun::kMostSteps)
    return refusal("its journal is too long");
  switch (entry.kind) {
    case Kind::kTime:
      take_mark(entry);
      return {};
    case Kind::kDescription: {
      DROVER_TRY(run_.descriptions[entry.key], CallDescription::decode(entry.data));
      return {};
    }
    case Kind::kRequest:
      return take_request(entry);
    case Kind::kFrame: {
      DROVER_TRY(const Frame frame, journal_.frame_at(entry.key));
      return take_frame(entry.key, frame);
    }
    case Kind::kAnswer:
    case Kind::kMappedAgain: {
      DROVER_TRY(RecordedStep step, step_of(entry));
      step.data = std::move(entry.data);
      step.result = entry.value;
      if (entry.kind == Kind::kMappedAgain) {
        if (!last_mapping_) return refusal("it has mapped a part of a file from before its image");
        step.result = last_mapping_->result;
      }
      add(std::move(step));
      return {};
    }
    case Kind::kAccess:
      add({.kind = RecordedStep::kAccess,
           .tid = entry.tid,
           .digest = entry.key,
           .result = entry.value,
           .data = std::move(entry.data)});
      return {};
    case Kind::kUnmapped:
      add({.kind = RecordedStep::kUnmapped, .data = std::move(entry.data)});
      return {};
    default:
      return {};
  }
}

void RunReader::take_mark(const JournalEntry& entry) {
  now_ = {std::max(now_.time_ns, entry.value),
          std::min(now_.cpu_ns + static_cast<std::int64_t>(entry.key), INT64_MAX / 8)};
  run_.marks.push_back(now_);
  if (!run_.distances) run_.distances = record_at<ClockDistances>(entry.data);
}

Status RunReader::take_request(const JournalEntry& entry) {
  DROVER_TRY(RecordedStep step, step_of(entry));
  Thread& thread = threads_[entry.tid];
  const int number = step.call->number;
  switch (static_cast<FrameType>(number >= 0 ? type(FrameType::kCall) : 0U - number)) {
    case FrameType::kCall:
      step.was_begun = run_.marks.empty();
      thread.sequence = static_cast<std::uint64_t>(entry.value);
      thread.place.reset();
      thread.signals.clear();
      if (writes_to_stream(number) || number == SYS_close || number == SYS_tgkill) {
        thread.place = run_.steps.size();
        add({});
      }
      break;
    case FrameType::kAccess:
      step.kind = RecordedStep::kAccess;
      step.result = entry.value;
      break;
    case FrameType::kChildCall:
      step.kind = RecordedStep::kChildCall;
      add(std::move(step));
      return {};
    case FrameType::kMask: {
      const SignalMask before = std::exchange(thread.blocked, static_cast<SignalMask>(entry.value));
      thread.blocked_until_answer = before & ~thread.blocked;
      return {};
    }
    case FrameType::kSignal:
      return refusal("it has blocked a signal that was on its way");
    default:
      return {};
  }
  thread.request = std::move(step);
  return {};
}

Status RunReader::take_frame(std::uint64_t position, const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kReply:
      return take_reply(position, frame);
    case FrameType::kSignal:
      return take_signal(frame);
    case FrameType::kMaskSet:
      threads_[WireReader(frame.payload).number<std::int32_t>()].blocked_until_answer = 0;
      return {};
    case FrameType::kAccessed: {
      DROVER_TRY(const auto answer, MemoryAccessed::decode(frame.payload));
      auto step = std::exchange(threads_[answer.tid].request, std::nullopt);
      if (!step || step->kind != RecordedStep::kAccess || answer.end != MemoryAccessed::End::kDone)
        return {};
      step->data = frame.payload;
      add(*std::move(step));
      return {};
    }
    case FrameType::kRead:
      return {};
    case FrameType::kLimits:
    case FrameType::kSchedule:
      add({.kind = RecordedStep::kSetting, .frame = position});
      return {};
    default:
      add({.kind = RecordedStep::kFrame, .frame = position});
      return {};
  }
}

// The reply to a reading has no request in the journal.
Status RunReader::take_reply(std::uint64_t position, const Frame& frame) {
  WireReader reader(frame.payload);
  DROVER_TRY(const OutcomeHead head, OutcomeHead::decode(reader));
  DROVER_TRY(const CallReply reply, reply_in(frame));
  Thread& thread = threads_[head.tid];
  if (!thread.request || thread.request->kind != RecordedStep::kCall ||
      head.sequence != thread.sequence)
    return {};
  RecordedStep step = *std::exchange(thread.request, std::nullopt);
  const bool is_interrupted =
      is_restart(reply.result) || (reply.result == -EINTR && step.number() != SYS_close);
  if (is_interrupted && reply.result != kErestartnointr && !thread.signals.empty()) {
    run_.steps[thread.signals.front()].ended_call = step.number();
    run_.steps[thread.signals.front()].result = reply.result;
  }
  if (is_interrupted || head.end == CallEnd::kGoHome || head.end == CallEnd::kAnswered) return {};
  const bool goes_on =
      head.end == CallEnd::kDisturbed || (head.end == CallEnd::kHeld && reply.result > 0);
  step.end = goes_on ? CallEnd::kDisturbed : CallEnd::kDone;
  step.result = reply.result;
  step.frame = position;
  if (step.number() == SYS_mmap) last_mapping_ = step;
  if (!thread.place) {
    add(std::move(step));
    return {};
  }
  RecordedStep& place = run_.steps[*thread.place];
  step.time_ns = place.time_ns;
  step.cpu_ns = place.cpu_ns;
  place = std::move(step);
  return {};
}

// Home has taken back a signal that crossed the mask which blocks it (SignalMirror::is_void).
Status RunReader::take_signal(const Frame& frame) {
  DROVER_TRY(const auto message, SignalMessage::decode(frame.payload));
  Thread& thread = threads_[message.tid];
  const SignalMask blocked = thread.blocked | thread.blocked_until_answer;
  if (message.although_blocked == 0 && (blocked & signal_bit(message.info.si_signo)) != 0)
    return {};
  if (thread.request) thread.signals.push_back(run_.steps.size());
  add({.kind = RecordedStep::kSignal, .tid = message.tid, .data = frame.payload});
  return {};
}

Result<RecordedStep> RunReader::step_of(const JournalEntry& entry) const {
  const auto described = run_.descriptions.find(entry.key);
  if (described == run_.descriptions.end()) return malformed("journal: a call is not described");
  return RecordedStep{.kind = RecordedStep::kCall,
                      .tid = entry.tid,
                      .digest = entry.key,
                      .call = &described->second};
}

void RunReader::add(RecordedStep step) {
  step.time_ns = now_.time_ns;
  step.cpu_ns = now_.cpu_ns;
  run_.steps.push_back(std::move(step));
}

// A signal from one thread to another has left P as it was once it is delivered. Go sends such
// signals to preempt, whenever it likes.
void RunReader::drop_own_signals() {
  std::map<std::pair<std::int32_t, int>, std::vector<RecordedStep*>> sent;
  for (RecordedStep& step : run_.steps) {
    if (step.number() == SYS_tgkill && step.result == 0) {
      const CallArguments& a = step.call->arguments;
      if (static_cast<std::int32_t>(a[0]) == pid_ && a[2] < kFirstRealtime)
        sent[{static_cast<std::int32_t>(a[1]), static_cast<int>(a[2])}].push_back(&step);
    }
    if (step.kind != RecordedStep::kSignal) continue;
    const siginfo_t info = record_at<SignalMessage>(step.data)->info;
    const auto senders = sent.find({step.tid, info.si_signo});
    if (info.si_code != SI_TKILL || info.si_pid != pid_ || senders == sent.end()) continue;
    for (RecordedStep* const sender : std::exchange(senders->second, {})) *sender = {};
    step = {};
  }
}

Result<RecordedRun> RunReader::finish() {
  if (std::ranges::any_of(threads_, [](const auto& one) { return one.second.request.has_value(); }))
    return refusal("one of its calls has not ended");
  if (run_.steps.size() > RecordedRun::kMostSteps) return refusal("its journal is too long");
  drop_own_signals();
  std::erase_if(run_.steps, [](const auto& step) { return step.kind == RecordedStep::kNothing; });
  return std::move(run_);
}

}  // namespace

Result<RecordedRun> RecordedRun::read(StoredJournal& journal, Start start, std::uint64_t late,
                                      std::uint64_t end) {
  RunReader reader(journal, std::move(start));
  DROVER_CHECK(journal.read_all([&](JournalEntry entry) { return reader.take(std::move(entry)); }));
  for (std::uint64_t position = late; position < end;) {
    DROVER_TRY(const Frame frame, journal.frame_at(position));
    DROVER_CHECK(reader.take_frame(position, frame));
    position += kFrameHeaderSize + frame.payload.size();
  }
  return reader.finish();
}

Result<Bytes> output_of(const RecordedStep& step, StoredJournal& journal) {
  if (step.frame) {
    DROVER_TRY(const Frame frame, journal.frame_at(*step.frame));
    DROVER_TRY(const CallReply reply, reply_in(frame));
    return std::ranges::to<Bytes>(reply.data);
  }
  Bytes all;
  for (WireReader rest(step.data); rest.remaining() > 0;) {
    DROVER_TRY(const CallOutput output, CallOutput::decode(rest));
    all.append_range(output.bytes);
    if (output.origin.kind == OutputOrigin::kNode) continue;
    DROVER_TRY(const Bytes stored, journal.read(output.origin, output.size));
    all.append_range(stored);
  }
  return all;
}

bool is_status_of(ByteView output, std::uint64_t inode) {
  const std::size_t at = output.size() == sizeof(struct statx) ? offsetof(struct statx, stx_ino)
                                                               : offsetof(struct stat, st_ino);
  return record_at<std::uint64_t>(output, at) == inode;
}

Result<CallReply> reply_in(const Frame& frame) {
  WireReader reader(frame.payload);
  DROVER_CHECK(OutcomeHead::decode(reader));
  CallReply reply;
  DROVER_CHECK(reply.decode(reader));
  return reply;
}

}  // namespace drover
