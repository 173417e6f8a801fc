#include "migrate/journal/digests.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <cstddef>
#include <ranges>

#include "common/records.h"
#include "remote-syscall/access_run.h"
#include "remote-syscall/guest/memory/process_reader.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"
#include "remote-syscall/memory_access.h"

namespace drover {
namespace {

std::uint64_t digest_of_frame(std::uint16_t frame_type, ByteView head, ByteView body) {
  const std::uint64_t of_body = XXH3_64bits(body.data(), body.size());
  return XXH3_64bits_withSeed(head.data(), head.size(), of_body + frame_type);
}

/// The other registers have what earlier functions left there, which differs if a lock was
/// contended.
std::int64_t digest_of_inputs(std::uint16_t frame_type, ByteView head) {
  if (frame_type != type(FrameType::kAccess)) return 0;
  auto access = MemoryAccess::decode(head);
  if (!access || access->run.empty()) return 0;
  access->instruction.registers = inputs_of_run(access->run, access->instruction.registers);
  return static_cast<std::int64_t>(digest_of_frame(frame_type, access->encode(), {}));
}

}  // namespace

JournalEntry entry_of_request(std::uint16_t frame_type, ByteView head, ByteView body) {
  const std::size_t tid_at =
      frame_type == type(FrameType::kAction) ? offsetof(ActionMessage, tid) : 0;
  const std::int32_t tid = record_at<std::int32_t>(head, tid_at).value_or(0);
  // A call's number and mode depend on timing.
  const bool is_call = frame_type == type(FrameType::kCall);
  const auto mask =
      frame_type == type(FrameType::kMask) ? record_at<MaskMessage>(head) : std::nullopt;
  return {JournalEntry::Kind::kRequest, tid,
          digest_of_frame(frame_type, head.subspan(is_call ? kCallHeadBytes : 0), body),
          is_call ? record_at<std::int64_t>(head, sizeof tid).value_or(0)
          : mask  ? static_cast<std::int64_t>(mask->mask & ~mask->kept)
                  : digest_of_inputs(frame_type, head),
          mask ? encode_record(mask->mask) : Bytes()};
}

Result<CallRequest> request_in_frame(ByteView head, ByteView body) {
  Bytes whole = std::ranges::to<Bytes>(head.subspan(kCallHeadBytes));
  whole.append_range(body);
  WireReader reader(whole);
  CallRequest request;
  DROVER_CHECK(request.decode(reader));
  return request;
}

std::uint64_t digest_of_request(const CallRequest& request) {
  WireWriter head;
  request.encode_head(head);
  return digest_of_frame(type(FrameType::kCall), head.data(), request.data);
}

std::uint64_t digest_of_call(const ForeignMemory& memory, const HeldCall& call, CallRequest& room) {
  ProcessReader reader(memory);
  if (!marshal_call(call.number, call.arguments, reader, room)) {
    // getrandom(2), or a read(2) of more than a call can carry.
    room.clear();
    room.number = call.number;
    room.arguments = {call.arguments[0], call.arguments[1], call.arguments[2]};
  }
  return digest_of_request(room);
}

std::optional<std::uint64_t> key_of_reading(const Body& body, const HeldCall& call,
                                            std::uint64_t digest) {
  const auto subject = subject_of_reading(call, body.home_pid);
  return subject ? std::optional(digest + static_cast<std::uint64_t>(*subject)) : std::nullopt;
}

}  // namespace drover
