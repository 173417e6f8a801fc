#include "remote-syscall/home/ahead/given_file.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <array>
#include <chrono>
#include <span>
#include <vector>

#include "common/local/socket.h"
#include "common/process/injection/taken_descriptor.h"

namespace drover {

Status give_file(Injection& injection, const ForeignMemory& memory, const Scratch& scratch,
                 const HomeFiles& files, const OwnedFd& file, int fd, bool close_on_exec) {
  const auto word = [](std::int64_t number) { return static_cast<std::uint64_t>(number); };
  DROVER_CHECK(injection.call(
      "socketpair", SYS_socketpair,
      {AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, scratch.data().value()}));
  using Ends = std::array<int, 2>;
  DROVER_TRY(const Ends ends, memory.read_record<Ends>(scratch.data()));
  const int ours = file.get();
  const Status sent = LocalSocket(files.duplicate(ends[0]))
                          .send(as_bytes("f"), std::span(&ours, 1), std::chrono::milliseconds(0));
  const Result<std::int64_t> taken =
      sent ? take_descriptor(injection, memory, scratch.data(), ends[1]) : sent.error();
  std::vector<InjectedCall> calls = {{"close", SYS_close, {word(ends[0])}},
                                     {"close", SYS_close, {word(ends[1])}}};
  if (taken && *taken == fd) {
    calls.push_back(
        {"fcntl", SYS_fcntl, {word(fd), F_SETFD, word(close_on_exec ? FD_CLOEXEC : 0)}});
  } else if (taken) {
    calls.push_back(
        {"dup3", SYS_dup3, {word(*taken), word(fd), word(close_on_exec ? O_CLOEXEC : 0)}});
    calls.push_back({"close", SYS_close, {word(*taken)}});
  }
  DROVER_CHECK(injection.call_all(memory, calls));
  return taken ? Status{} : taken.error();
}

}  // namespace drover
