#include "common/process/injection/taken_descriptor.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <cstddef>
#include <cstring>
#include <span>

namespace drover {
namespace {

/// All that recvmsg(2) needs, as it lies in the process's memory.
struct DescriptorMessage {
  msghdr header;
  iovec vector;
  char byte[8];
  alignas(8) char control[CMSG_SPACE(sizeof(int))];

  static DescriptorMessage at(ForeignAddress room) {
    const auto foreign = [&](std::size_t offset) {
      return reinterpret_cast<void*>(room.value() + offset);
    };
    DescriptorMessage message{};
    message.vector = {foreign(offsetof(DescriptorMessage, byte)), sizeof message.byte};
    message.header.msg_iov = static_cast<iovec*>(foreign(offsetof(DescriptorMessage, vector)));
    message.header.msg_iovlen = 1;
    message.header.msg_control = foreign(offsetof(DescriptorMessage, control));
    message.header.msg_controllen = sizeof message.control;
    return message;
  }

  Result<std::int64_t> descriptor() const {
    cmsghdr head{};
    std::memcpy(&head, control, sizeof head);
    if (header.msg_controllen < sizeof control - 4 || head.cmsg_type != SCM_RIGHTS)
      return unexpected_state("a process did not receive the descriptor that was sent to it");
    int number = -1;
    std::memcpy(&number, control + sizeof(cmsghdr), sizeof number);
    return number;
  }
};

InjectedCall call_to_receive(int socket, ForeignAddress room) {
  return {
      "recvmsg", SYS_recvmsg, {static_cast<std::uint64_t>(socket), room.value(), MSG_CMSG_CLOEXEC}};
}

}  // namespace

Result<std::int64_t> take_descriptor(Injection& injection, const ForeignMemory& memory,
                                     ForeignAddress room, int socket) {
  DROVER_CHECK(memory.write_record(room, DescriptorMessage::at(room)));
  const InjectedCall call = call_to_receive(socket, room);
  DROVER_CHECK(injection.call(call.what, call.number, call.arguments));
  DROVER_TRY(const auto message, memory.read_record<DescriptorMessage>(room));
  return message.descriptor();
}

Result<std::vector<std::int64_t>> take_descriptors(Injection& injection,
                                                   const ForeignMemory& memory,
                                                   const Scratch& scratch, int socket,
                                                   std::size_t count) {
  std::vector<DescriptorMessage> messages;
  std::vector<InjectedCall> calls;
  for (std::size_t i = 0; i < count; ++i) {
    const ForeignAddress room = scratch.data() + i * sizeof(DescriptorMessage);
    messages.push_back(DescriptorMessage::at(room));
    calls.push_back(call_to_receive(socket, room));
  }
  DROVER_CHECK(memory.write(scratch.data(), std::as_bytes(std::span(messages))));
  DROVER_CHECK(injection.call_all(memory, calls));
  DROVER_CHECK(memory.read(scratch.data(), std::as_writable_bytes(std::span(messages))));
  std::vector<std::int64_t> numbers;
  for (const DescriptorMessage& message : messages) {
    DROVER_TRY(numbers.emplace_back(), message.descriptor());
  }
  return numbers;
}

}  // namespace drover
