// The messages of look-ahead and read-ahead, and the orders of lookups that deputies leave for each
// other. The first byte chooses the message.
#include <cstdlib>

#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/ahead/output_notes.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/ahead/lookup_history.h"

using namespace drover;

namespace {

void require(bool held) {
  if (!held) std::abort();
}

void read_answers(ByteView bytes) {
  const auto batch = AnswerBatch::decode(bytes);
  if (!batch) return;
  require(batch->encode().size() == bytes.size());
  for (const Answer& answer : batch->answers) {
    require(answer.lookup.is_valid());
    require(!answer.content || answer.content->size() == answer.content_size);
  }
}

void read_order(ByteView bytes) {
  const auto order = LookupOrder::decode(bytes);
  for (std::size_t i = 0; order && i < order->size(); ++i) {
    require(order->at(i).is_valid());
    require(order->find(order->at(i), i) == i);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const ByteView bytes(reinterpret_cast<const std::byte*>(data) + 1, size - 1);
  WireReader reader(bytes);
  switch (data[0] % 7) {
    case 0:
      read_answers(bytes);
      break;
    case 1:
      if (const auto m = CatchUp::decode(bytes)) require(m->encode().size() == bytes.size());
      break;
    case 2:
      if (const auto m = ReadAsked::decode(bytes)) require(m->size <= ReadAsked::kMostBytes);
      break;
    case 3:
      if (const auto m = ReadHead::decode(reader)) require(m->offset >= 0);
      break;
    case 4:
      if (const auto m = AnsweredAway::decode(bytes)) require(m->counts.size() <= kSyscallLimit);
      break;
    case 6:
      if (const auto m = OutputNotes::decode(bytes)) require(m->encode().size() == bytes.size());
      break;
    default:
      read_order(bytes);
  }
  return 0;
}
