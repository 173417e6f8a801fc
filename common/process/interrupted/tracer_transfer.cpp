#include "common/process/interrupted/tracer_transfer.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <sstream>

#include "common/process/interrupted/continued_call.h"
#include "common/process/interrupted/short_transfer.h"
#include "common/process/memory/memory_map.h"
#include "common/process/pidfd.h"

namespace drover {

bool is_blocked_in_device_write(pid_t pid, pid_t tid) {
  const auto text = read_proc_file("/proc/" + std::to_string(tid) + "/syscall");
  std::istringstream fields(text ? *text : "");
  int number = -1, fd = -1;
  fields >> number >> std::hex >> fd;
  if ((number != SYS_write && number != SYS_writev) || !transfers_wait(pid, fd)) return false;
  const OwnedFd file = duplicate_descriptor(pid, fd);
  struct stat status {};
  return fstat(file.get(), &status) == 0 && S_ISCHR(status.st_mode) && isatty(file.get()) == 0;
}

std::optional<TracerTransfer> TracerTransfer::of(const TracedThread& thread, const Stop& stop,
                                                 const ForeignMemory& memory) {
  if (stop.kind == Stop::Kind::kGroupStop) return std::nullopt;
  if (stop.kind == Stop::Kind::kSignal) {
    const auto ending = interrupting_signals(thread.tid(), signal_bit(stop.signal));
    if (!ending || *ending != 0) return std::nullopt;
  }
  const auto registers = thread.registers();
  if (!registers) return std::nullopt;
  const int fd = static_cast<int>(registers->rdi);
  const auto is_short = is_cut_short(*registers, memory);
  if (!is_short || !*is_short || !transfers_wait(memory.pid(), fd)) return std::nullopt;
  TracerTransfer rest(thread, memory, duplicate_descriptor(memory.pid(), fd));
  // Another thread may have replaced the descriptor since.
  struct stat status {};
  if (fstat(rest.file_.get(), &status) != 0) return std::nullopt;
  rest.is_socket_ = is_stream(rest.file_);
  rest.registers_ = *registers;
  if (!rest.is_socket_ && !S_ISFIFO(status.st_mode) && isatty(rest.file_.get()) == 0)
    return std::nullopt;
  return rest;
}

Status TracerTransfer::finish() {
  for (;;) {
    DROVER_TRY(const ForeignRange buffer, next_buffer(registers_, *memory_));
    DROVER_TRY(const bool goes_on, buffer.size() == 0 ? false : await_file());
    if (!goes_on) return {};
    const ssize_t count = transfer(buffer);
    if (count < 0 && errno == EAGAIN) continue;
    if (count <= 0) return {};
    registers_.rax += static_cast<std::uint64_t>(count);
    DROVER_CHECK(thread_->set_registers(registers_));
  }
}

bool TracerTransfer::receives() const {
  return registers_.orig_rax == SYS_recvfrom || registers_.orig_rax == SYS_recvmsg;
}

/// False if the call ends. An error stays in the socket, for the program's next call.
Result<bool> TracerTransfer::await_file() const {
  constexpr int kSignalCheckMs = 10;
  timeval limit{};
  socklen_t size = sizeof limit;
  getsockopt(file_.get(), SOL_SOCKET, receives() ? SO_RCVTIMEO : SO_SNDTIMEO, &limit, &size);
  const auto timeout = bounded({limit.tv_sec, limit.tv_usec * 1000});
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  do {
    pollfd file{file_.get(), static_cast<short>(receives() ? POLLIN : POLLOUT), 0};
    const bool is_ready = poll(&file, 1, kSignalCheckMs) > 0;
    DROVER_CHECK(thread_->registers());  // fails once it has been killed
    DROVER_TRY(const SignalMask pending, pending_signals(thread_->tid()));
    DROVER_TRY(const SignalMask ending, interrupting_signals(thread_->tid(), pending));
    if (ending != 0) return false;
    if (is_ready) return (file.revents & POLLERR) == 0;
  } while (timeout.count() == 0 || std::chrono::steady_clock::now() < deadline);
  return false;
}

// A pipe that is ready takes PIPE_BUF bytes without waiting (pipe_poll() in fs/pipe.c).
ssize_t TracerTransfer::transfer(ForeignRange buffer) const {
  constexpr std::size_t kSocketPiece = 64 << 10;
  Bytes piece(std::min<std::size_t>(buffer.size(), is_socket_ ? kSocketPiece : PIPE_BUF));
  if (receives()) {
    const ssize_t got = recv(file_.get(), piece.data(), piece.size(), MSG_DONTWAIT);
    if (got <= 0) return got;
    piece.resize(static_cast<std::size_t>(got));
    return memory_->write_as_process(buffer.start, piece) ? got : 0;
  }
  const std::size_t size = memory_->read_as_process(buffer.start, piece);
  return is_socket_ ? send(file_.get(), piece.data(), size, MSG_DONTWAIT | MSG_NOSIGNAL)
                    : write(file_.get(), piece.data(), size);
}

}  // namespace drover
