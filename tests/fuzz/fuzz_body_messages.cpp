// The messages of a body's channel that have to do with calls and signals. The first byte chooses
// the message.
#include <algorithm>
#include <cstdlib>

#include "migrate/image/image.h"
#include "remote-syscall/access_run.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/cpu_messages.h"
#include "remote-syscall/file_mapping.h"
#include "remote-syscall/memory_access.h"
#include "remote-syscall/semaphore_messages.h"
#include "remote-syscall/table/marshal.h"
#include "remote-syscall/write_messages.h"

using namespace drover;

namespace {

void require(bool held) {
  if (!held) std::abort();
}

template <class T>
void read_record(ByteView bytes) {
  if (decode_record<T>(bytes, "record")) require(bytes.size() == sizeof(T));
}

void read_outcome(ByteView bytes) {
  WireReader reader(bytes);
  const auto head = OutcomeHead::decode(reader);
  if (!head) return;
  require(head->end <= CallEnd::kDoneAndHeld);
  CallReply reply;
  if (reply.decode(reader)) require(reply.data.size() <= bytes.size());
}

void read_writes(ByteView bytes) {
  const auto batch = WriteBatch::decode(bytes);
  if (!batch) return;
  std::uint64_t cost = 0;
  for (const auto& [head, data] : batch->writes) {
    require(data.size() == head.size && head.offset <= kMostCollectedOffset);
    require(!data.empty() || (head.credit >= kFirstCreditOfNewFile && head.offset >= 0));
    cost += cost_of_write(head.size);
  }
  require(sizeof batch->number + cost == bytes.size());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const ByteView bytes(reinterpret_cast<const std::byte*>(data) + 1, size - 1);
  switch (data[0] % 23) {
    case 0:
      if (const auto m = Hello::decode(bytes)) require(std::ranges::equal(m->encode(), bytes));
      break;
    case 1:
      if (const auto m = ActionMessage::decode(bytes)) require(is_signal(m->signal));
      break;
    case 2:
      if (const auto m = SignalMessage::decode(bytes)) require(is_signal(m->info.si_signo));
      break;
    case 3:
      if (const auto m = FatalMessage::decode(bytes)) require(is_signal(m->info.si_signo));
      break;
    case 4:
      read_outcome(bytes);
      break;
    case 5:
      read_record<MaskMessage>(bytes);
      break;
    case 6:
      read_record<ExitMessage>(bytes);
      break;
    case 7:
      read_record<NeedHome>(bytes);
      break;
    case 8:
      read_record<GuestHeartbeat>(bytes);
      break;
    case 9:
      read_record<Commit>(bytes);
      break;
    case 10:
      if (const auto m = ThreadsMessage::decode(bytes)) {
        require(std::ranges::equal(m->encode(), bytes));
      }
      break;
    case 11:
      read_record<MemoryLimits>(bytes);
      break;
    case 12:
      if (const auto m = ScheduleMessage::decode(bytes)) require(is_possible(m->schedule));
      break;
    case 13:
      if (const auto m = CpuUsedMessage::decode(bytes)) {
        require(std::ranges::equal(m->encode(), bytes));
      }
      break;
    case 14:
      if (const auto m = CpuWatchMessage::decode(bytes)) {
        require(std::ranges::equal(m->encode(), bytes));
      }
      break;
    case 15:
      if (const auto m = MemoryAsked::decode(bytes)) require(m->size <= kMostMemoryAsked);
      break;
    case 16:
      if (const auto m = MemoryBytes::decode(bytes)) require(m->data.size() + 8 == bytes.size());
      break;
    case 17:
      if (const auto m = MemoryAccess::decode(bytes)) {
        require(std::ranges::equal(m->encode(), bytes));
        static_cast<void>(can_be_executed_elsewhere(m->instruction));
        if (const auto word = WordAccess::at(m->run)) require(word->length <= m->run.size());
      }
      break;
    case 18:
      if (const auto m = MemoryAccessed::decode(bytes)) {
        require(std::ranges::equal(m->encode(), bytes));
      }
      break;
    case 19:
      if (const auto m = ContentAsked::decode(bytes)) {
        require(m->size <= ContentAsked::kMostSize && m->offset < kMostMappedBytes);
      }
      break;
    case 20:
      read_writes(bytes);
      break;
    case 21:
      read_record<CreditAsked>(bytes);
      read_record<CreditReturned>(bytes);
      read_record<NewFileClosed>(bytes);
      if (const auto m = CreditGranted::decode(bytes)) require(m->kind <= WriteTargetKind::kNull);
      if (const auto m = NewFile::decode(bytes)) require(m->fd >= 0);
      break;
    default:
      read_record<SemaphoreTold>(bytes);
      read_record<TokenTaken>(bytes);
      read_record<TokenSettled>(bytes);
      if (Registers registers{}; const auto exchange = WordAccess::go_to_exchange(bytes, registers))
        require(registers.rip + exchange->length <= bytes.size());
      if (const auto m = SemaphoreAsked::decode(bytes)) require(m->address % 8 == 0);
      if (const auto m = SemaphoreAddition::decode(bytes))
        require(m->what <= SemaphoreAddition::kWaiter);
      break;
  }
  return 0;
}
