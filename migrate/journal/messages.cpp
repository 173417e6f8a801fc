#include "migrate/journal/messages.h"

namespace drover {
namespace {

/// Whether its times are within a century, so that sums of them do not overflow.
bool has_valid_times(const JournalEntry& entry) {
  using Kind = JournalEntry::Kind;
  constexpr std::int64_t kMostNs = INT64_MAX / 3;
  const auto is_valid = [](std::int64_t ns) { return -kMostNs < ns && ns < kMostNs; };
  if (entry.kind == Kind::kClock)
    return is_valid(entry.value) && entry.data.size() == 1 &&
           static_cast<clockid_t>(entry.data[0]) <= CLOCK_TAI;
  if (entry.kind != Kind::kTime && entry.kind != Kind::kSleepEnd) return true;
  return is_valid(entry.value) && entry.key < kMostNs &&
         std::ranges::all_of(record_at<ClockDistances>(entry.data).value_or(ClockDistances{}),
                             is_valid);
}

}  // namespace

bool is_kept_by_home(std::uint16_t frame_type) {
  switch (static_cast<FrameType>(frame_type)) {
    case FrameType::kReply:
    case FrameType::kChildReply:
    case FrameType::kMaskSet:
    case FrameType::kAccessed:
    case FrameType::kMappedContent:
    case FrameType::kSignal:
    case FrameType::kSchedule:
    case FrameType::kLimits:
    case FrameType::kRead:
      return true;
    default:
      return false;
  }
}

bool is_request(std::uint16_t frame_type) {
  switch (static_cast<FrameType>(frame_type)) {
    case FrameType::kCall:
    case FrameType::kChildCall:
    case FrameType::kAccess:
    case FrameType::kMask:
    case FrameType::kAction:
    case FrameType::kSignal:
    case FrameType::kExit:
      return true;
    default:
      return false;
  }
}

bool begins_bundle(std::uint16_t frame_type) {
  return is_request(frame_type) || frame_type == type(FrameType::kWrites) ||
         frame_type == type(FrameType::kCatchUp) || frame_type == type(FrameType::kUnmapped) ||
         frame_type == type(FrameType::kAddToSemaphore) ||
         frame_type == type(FrameType::kSettleToken);
}

Result<Frame> read_stored_frame(std::uint64_t offset, const ReadStored& read) {
  DROVER_TRY(const Bytes header, read(offset, kFrameHeaderSize));
  WireReader reader(header);
  const auto size = reader.number<std::uint32_t>();
  Frame frame{reader.number<std::uint16_t>(), {}};
  if (size > kMaxFrame) return malformed("malformed frame in the spool");
  DROVER_TRY(frame.payload, read(offset + kFrameHeaderSize, size));
  return frame;
}

Result<JournalHead> JournalHead::decode(WireReader& reader) {
  const auto head = reader.record<JournalHead>();
  if (reader.failed() || head.doubt > Doubt::kLast || head.is_lasting > 1 || head.is_packed > 1 ||
      head.lacks_readings > 1 || head.zero != 0)
    return malformed("journal: malformed message");
  return head;
}

void JournalEntry::encode(WireWriter& writer) const {
  writer.number(kind);
  writer.number(tid);
  writer.number(key);
  writer.number(value);
  writer.bytes(data);
}

Result<std::optional<JournalEntry>> JournalEntry::take(ByteView& bytes) {
  WireReader reader(bytes);
  JournalEntry entry{reader.number<Kind>(), reader.number<std::int32_t>(),
                     reader.number<std::uint64_t>(), reader.number<std::int64_t>()};
  const auto size = reader.number<std::uint32_t>();
  if (entry.kind > Kind::kLast || size > kMostBytes) return malformed("journal: malformed entry");
  const ByteView data = reader.raw(size);
  if (reader.failed()) return std::optional<JournalEntry>();
  entry.data.assign(data.begin(), data.end());
  if (!has_valid_times(entry)) return malformed("journal: impossible time");
  bytes = bytes.last(reader.remaining());
  return std::optional(std::move(entry));
}

void CallOutput::encode(WireWriter& writer) const {
  writer.number(argument);
  writer.number(offset);
  writer.number(size);
  writer.number(origin.kind);
  if (origin.kind == OutputOrigin::kNode) return writer.raw(bytes);
  writer.number(origin.offset);
  if (origin.kind == OutputOrigin::kContent) writer.record(origin.content);
}

Result<CallOutput> CallOutput::decode(WireReader& reader) {
  CallOutput output;
  output.argument = reader.number<std::uint8_t>();
  output.offset = reader.number<std::uint64_t>();
  output.size = reader.number<std::uint32_t>();
  OutputOrigin& origin = output.origin;
  origin.kind = reader.number<OutputOrigin::Kind>();
  if (origin.kind == OutputOrigin::kNode)
    output.bytes = reader.raw(output.size);
  else
    origin.offset = reader.number<std::uint64_t>();
  if (origin.kind == OutputOrigin::kContent) origin.content = reader.record<Sha256Digest>();
  if (reader.failed() || output.argument > kAbsolute || origin.kind > OutputOrigin::kContent ||
      output.size > JournalEntry::kMostBytes) {
    return malformed("journal: malformed output of a call");
  }
  return output;
}

Bytes SnapshotEnd::encode() const {
  WireWriter writer;
  writer.record(head);
  writer.number(pause_us);
  writer.bytes(contents);
  writer.bytes(entries);
  return writer.take();
}

Result<SnapshotEnd> SnapshotEnd::decode(ByteView data) {
  WireReader reader(data);
  SnapshotEnd end;
  DROVER_TRY(end.head, JournalHead::decode(reader));
  end.pause_us = reader.number<std::uint32_t>();
  end.contents = reader.bytes();
  end.entries = reader.bytes();
  DROVER_CHECK(reader.finish("snapshot"));
  return end;
}

Result<StoredAsked> StoredAsked::decode(ByteView data) {
  DROVER_TRY(const auto asked, decode_record<StoredAsked>(data, "request for stored bytes"));
  if (asked.what > kFacts || asked.size > kMostBytes)
    return malformed("request for stored bytes: malformed message");
  return asked;
}

}  // namespace drover
