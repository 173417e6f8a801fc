#include "migrate/guest/journal/replayed_answers.h"

#include <algorithm>

#include "migrate/guest/arrival/mapped_away.h"

namespace drover {

Error diverged() { return refusal("it did not repeat what it had done"); }

Result<ShortAnswer> ReplayedAnswers::answer(const HeldCall& call, const Execute& /*execute*/) {
  if (instead_) return instead_();
  if (const auto poll = PollCall::of(call.number, call.arguments);
      poll && is_next(Kind::kPoll, call.thread) && journal_.entries().front().key == poll->key())
    return answer_by(journal_.take(), call);
  const std::uint64_t digest = digest_of_call(body_.memory, call, room_);
  const auto reading = key_of_reading(body_, call, digest);
  if (is_next(reading ? Kind::kReading : Kind::kAnswer, call.thread) &&
      journal_.entries().front().key == reading.value_or(digest))
    return answer_by(journal_.take(), call);
  if (const JournalEntry* other = reading ? journal_.nearest_reading(*reading) : nullptr)
    return answer_by(*other, call);
  if (reading) return diverged();
  return ShortAnswer();
}

Result<ShortAnswer> ReplayedAnswers::answer_by(const JournalEntry& entry, const HeldCall& call) {
  DROVER_CHECK(write_outputs(entry.data, call));
  return ShortAnswer(entry.value);
}

Status ReplayedAnswers::write_outputs(ByteView outputs, const HeldCall& call) {
  for (WireReader rest(outputs); rest.remaining() > 0;) {
    DROVER_TRY(const CallOutput output, CallOutput::decode(rest));
    DROVER_CHECK(write(call, output));
  }
  return {};
}

// By now home may know a mapped file's content by another number, or by none.
Status ReplayedAnswers::feed(BodySupervisor& supervisor, const Frame& frame) {
  DROVER_CHECK(supervisor.on_frame(frame));
  for (; !content_asks_.empty(); content_asks_.pop_front()) {
    DROVER_TRY(const ContentOffer offer, ContentOffer::decode(frame.payload));
    DROVER_TRY(const ContentAsked asked, ContentAsked::decode(content_asks_.front()));
    const OutputOrigin origin{OutputOrigin::kContent, asked.offset, offer.contents.at(0).key};
    DROVER_TRY(const Bytes bytes, journal_.read(origin, asked.size));
    WireWriter piece;
    piece.record(ContentPiece{asked.index, 0, asked.offset});
    piece.raw(bytes);
    DROVER_CHECK(supervisor.on_frame({type(FrameType::kContent), piece.take()}));
  }
  return {};
}

// How often a thread looks at the time while it waits for another is chance.
std::int64_t ReplayedAnswers::read_clock(const BodyThread& thread, clockid_t clock,
                                         std::uint64_t site, std::int64_t /*now_ns*/) {
  const bool is_recorded = is_next(Kind::kClock, thread) && journal_.entries().front().key == site;
  return clock_.read(clock, is_recorded ? std::optional(journal_.take().value) : std::nullopt);
}

std::uint64_t ReplayedAnswers::settle_instruction(ForeignAddress site, std::uint64_t fresh) {
  const auto recorded = journal_.take_instruction(site);
  has_drawn_ = has_drawn_ || !recorded;
  return recorded.value_or(fresh);
}

Result<std::uint64_t> ReplayedAnswers::settle_counter(const BodyThread& thread, ForeignAddress site,
                                                      std::uint64_t fresh) {
  if (const auto recorded = journal_.take_instruction(site)) {
    counter_.note_recorded(*recorded);
    return *recorded;
  }
  has_drawn_ = true;
  // The vDSO needs the node's counter, and without marks there is no work to be repeated.
  if (!body_.vdso_hooks.has_clocks() || !journal_.has_marks()) return fresh;
  return counter_.read(thread, fresh);
}

Status ReplayedAnswers::settle_cpu_time(const BodyThread& thread, Bytes& data) {
  if (!is_next(Kind::kCpuTimeReply, thread) ||
      journal_.entries().front().data.size() != data.size())
    return diverged();
  data = journal_.take().data;
  return {};
}

bool ReplayedAnswers::maps_again(const BodyThread& thread, const CallRequest& /*request*/,
                                 bool /*may*/) {
  if (!is_next(Kind::kMappedAgain, thread)) return false;
  journal_.take();
  return true;
}

bool ReplayedAnswers::sleeps_at_home(const HeldCall& call) const {
  if (const auto sleep = SleepCall::of(body_, call.number, call.arguments)) {
    const JournalEntry* const step = journal_.next_step(call.thread.home_tid);
    const auto recorded = step != nullptr ? step->requested<SleepCall>() : std::nullopt;
    if (recorded && sleep->is_like(*recorded)) return true;
  }
  const auto& entries = journal_.entries();
  const auto next = std::ranges::find_if(entries, [&](const JournalEntry& entry) {
    return entry.tid == call.thread.home_tid &&
           (entry.is_step() || (entry.is_reading() && !clock_.is_published()));
  });
  return next != entries.end() && next->kind == Kind::kRequest &&
         next->key == digest_of_call(body_.memory, call, room_);
}

bool ReplayedAnswers::tells_brief_mask(const BodyThread& thread) {
  const std::size_t made = requests_of(thread.home_tid);
  const auto mask_of_step = [&](std::size_t skipped) {
    const JournalEntry* const step = journal_.next_step(thread.home_tid, made + skipped);
    return step != nullptr ? step->requested<SignalMask>() : std::nullopt;
  };
  return mask_of_step(0) == thread.declared_mask &&
         (mask_of_step(1) || journal_.next_step(thread.home_tid, made + 1) == nullptr);
}

std::size_t ReplayedAnswers::requests_of(std::int32_t tid) const {
  return static_cast<std::size_t>(
      std::ranges::count(requests_, tid, [](const Request& request) { return request.entry.tid; }));
}

FrameTap::Sending ReplayedAnswers::on_send(std::uint16_t frame_type, ByteView head, ByteView body) {
  switch (static_cast<FrameType>(frame_type)) {
    case FrameType::kHeartbeat:
    case FrameType::kAskStored:
    case FrameType::kReady:
      return Sending::kAsUsual;
    case FrameType::kAskContent:
      content_asks_.emplace_back(head.begin(), head.end());
      return Sending::kDropped;
    default:
      if (is_request(frame_type)) {
        requests_.push_back({entry_of_request(frame_type, head, body),
                             frame_type,
                             {head.begin(), head.end()},
                             {body.begin(), body.end()}});
      }
      return Sending::kDropped;
  }
}

bool ReplayedAnswers::is_next(Kind kind, const BodyThread& thread) const {
  const auto& entries = journal_.entries();
  return !entries.empty() && entries.front().kind == kind && entries.front().tid == thread.home_tid;
}

Status ReplayedAnswers::write(const HeldCall& call, const CallOutput& output) {
  Bytes stored;
  if (output.origin.kind != OutputOrigin::kNode) {
    DROVER_TRY(stored, journal_.read(output.origin, output.size));
  }
  const ForeignAddress base(
      output.argument == CallOutput::kAbsolute ? 0 : call.arguments.at(output.argument));
  const bool is_written =
      output.size == 0 ||
      body_.memory.write_as_process(base + output.offset, stored.empty() ? output.bytes : stored);
  return is_written ? Status{} : diverged();
}

}  // namespace drover
