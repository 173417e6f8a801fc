// The messages about a journal, and what home stores of them. The first byte chooses which.
#include <algorithm>
#include <climits>
#include <cstdlib>

#include "migrate/deputy/protection/stored_process.h"
#include "migrate/journal/call_description.h"
#include "migrate/journal/packed_entries.h"
#include "migrate/journal/rerun_messages.h"

using namespace drover;

namespace {

void require(bool holds) {
  if (!holds) std::abort();
}

/// What was accepted is encoded as the input again, but for the bytes that were `left`.
template <class Message>
void check_same(const Message& message, ByteView input, std::size_t left) {
  WireWriter writer;
  message.encode(writer);
  require(std::ranges::equal(writer.data(), input.first(input.size() - left)));
}

void parse(ByteView input, const SpoolDirectory& directory) {
  ByteView rest = input;
  if (const auto entry = JournalEntry::take(rest); entry && *entry)
    check_same(**entry, input, rest.size());
  WireReader of_output(input), of_head(input);
  if (const auto output = CallOutput::decode(of_output))
    check_same(*output, input, of_output.remaining());
  if (const auto head = JournalHead::decode(of_head)) require(head->doubt <= Doubt::kLast);
  if (const auto end = SnapshotEnd::decode(input))
    require(std::ranges::equal(end->encode(), input));
  if (const auto asked = StoredAsked::decode(input))
    require(asked->size <= StoredAsked::kMostBytes);
  if (const auto described = CallDescription::decode(input))
    require(std::ranges::equal(described->encode(), input));
  if (const auto facts = ProcessFacts::decode(input))
    require(std::ranges::equal(facts->encode(), input));
  if (const auto end = RerunEnd::decode(input)) require(end->encode().size() == input.size());
  if (const auto trial = TrialCall::decode(input))
    require(CallDescription::of(trial->request).written_bytes <= IOV_MAX * input.size());
  PackedEntries packing;
  packing.note(input.first(input.size() / 2));
  if (const auto entries = packing.unpack(input))
    require(entries->size() <= PackedEntries::kMostBytes);
  if (const auto packed = packing.pack(input))
    require(std::ranges::equal(*packing.unpack(*packed), input));
  Spool spool(directory);
  if (!spool.add(input)) return;
  for (std::uint64_t offset = 0; spool.read_frame(offset);) require(offset <= input.size());
}

void check_frames(const Spool& spool, StoredImage::Extent extent) {
  while (extent.begin < extent.end) require(static_cast<bool>(spool.read_frame(extent.begin)));
  require(extent.begin == extent.end);
}

/// What a ReplayTarget relies on.
void check_replayable(const StoredProcess& stored) {
  const StoredImage& image = *stored.image();
  for (const auto& rounds : image.rounds) check_frames(*image.frames, rounds);
  check_frames(*image.frames, image.rest.value());
  require(stored.head().position >= stored.sent().begin());
  require(stored.head().position <= stored.sent().end());
}

/// The input is a series of steps: what happens, a size, and a payload.
void store(ByteView input, const SpoolDirectory& directory) {
  enum Step : std::uint8_t { kReply, kOrder, kLoss, kBeginHop, kEndHop, kReceive };
  constexpr std::array kReceived{FrameType::kJournal,     FrameType::kSnapshotBegin,
                                 FrameType::kSnapshotEnd, FrameType::kPages,
                                 FrameType::kLayout,      FrameType::kCall,
                                 FrameType::kMemory,      FrameType::kHeartbeat};
  StoredProcess stored(directory);
  stored.on_send(type(FrameType::kLayout), {}, {});
  stored.on_send(type(FrameType::kImageEnd), {}, {});
  stored.begin_service();
  std::optional<StoredProcess> relayed;
  for (WireReader reader(input); reader.remaining() > 0 && !reader.failed();) {
    const std::size_t step = reader.number<std::uint8_t>() % (kReceive + kReceived.size());
    const ByteView payload = reader.raw(reader.number<std::uint8_t>());
    if (step == kReply) stored.on_send(type(FrameType::kReply), payload, {});
    if (step == kOrder && !stored.expects_snapshot()) stored.expect_snapshot();
    if (step == kLoss) stored.forget_snapshot();
    if (step == kBeginHop) relayed.emplace(directory).expect_snapshot();
    if (step == kEndHop && relayed) stored.begin_anew(*relayed);
    if (step == kEndHop) relayed.reset();
    if (step >= kReceive) {
      Frame frame{type(kReceived.at(step - kReceive)), {payload.begin(), payload.end()}};
      (relayed ? *relayed : stored).on_receive(frame);
    }
  }
  if (stored.check_whole()) check_replayable(stored);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const SpoolDirectory without_room("", 0);  // so nothing is written to a disk
  const ByteView input(reinterpret_cast<const std::byte*>(data) + 1, size - 1);
  (data[0] % 2 == 0 ? parse : store)(input, without_room);
  return 0;
}
