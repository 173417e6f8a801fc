// A descriptor of P's to which the deputy writes what was collected on the node, and the rules for
// which descriptors that may be.
//
// The deputy writes, not P: P may have no idle thread, and writes nothing once it has been killed.
// So credit is refused wherever it would matter who writes, or when, or a write may fail.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/owned_fd.h"
#include "remote-syscall/home/files/files.h"
#include "remote-syscall/write_messages.h"

namespace drover {

struct WriteTarget {
  WriteTargetKind kind = WriteTargetKind::kRegular;
  int fd_in_p = -1;
  OwnedFd duplicate;
  /// Of a pipe: a description of our own, which does not block.
  OwnedFd nonblocking;
  std::uint64_t device = 0;
  std::uint64_t inode = 0;

  // Set by the BackgroundWriter's thread.
  std::atomic<std::uint64_t> settled_bytes = 0;  ///< the cost of writes that are done or dropped
  std::atomic<int> error = 0;  ///< of the first that failed; the rest are not tried
  std::atomic<std::int64_t> size_at_error = 0;  ///< of the file

  bool is_closed = false;  ///< by the program, after that error

  /// Whether it is a pipe that nobody has open for reading, or a file on a disk that is nearly
  /// full.
  bool may_fail() const;
};

class WriteTargets {
 public:
  /// Of a process that we trace.
  explicit WriteTargets(pid_t pid) : pid_(pid) {}

  /// Nothing if the descriptor is to get no credit. It must be open for writing, without O_SYNC,
  /// O_DSYNC or O_DIRECT, and be /dev/null, or:
  ///  - a regular file of a local file system, without set-ID bits (whether a write clears them
  ///    depends on who writes). Not on a mount with quotas or synchronous writes, nor if the job's
  ///    control group limits what the write uses, for the deputy is in another one;
  ///  - a pipe without O_NONBLOCK, if it `may_be_pipe`. Not a FIFO: what is written
  ///    while its reader is away would have to wait there for the next one.
  /// A process that holds a file lock gets none: SIGKILL releases the lock before the last writes
  /// have arrived.
  std::shared_ptr<WriteTarget> open(int fd, HomeFiles& files, bool may_be_pipe);
  /// The same for a pipe without a name, whatever its flags and its size are.
  std::shared_ptr<WriteTarget> open_any_pipe(int fd) const;
  /// Whether a window's worth of writes can be expected to succeed now.
  bool has_room(const WriteTarget& target) const;
  /// The process may have changed in ways that the present supervisor has not seen.
  void begin_anew() { *this = WriteTargets(pid_); }

  /// Readable when one of the pipes has lost its reader, until `take_lost_readers`; or -1.
  int lost_readers() const { return lost_readers_.get(); }
  void take_lost_readers() const;

 private:
  bool open_regular(WriteTarget& target, HomeFiles& files);
  bool open_pipe(WriteTarget& target);
  bool holds_locks();
  bool is_limited_by(const std::string& cgroup_file);

  pid_t pid_;
  std::optional<bool> holds_locks_;  // the supervisor sees each call that takes one
  std::map<std::string, bool> cgroup_limits_;
  OwnedFd lost_readers_;  // of epoll(7)
};

}  // namespace drover
