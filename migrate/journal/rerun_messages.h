// What a deputy and a supervisor say to each other in a rerun, and about writes that a rerun could
// not take back (docs/internals/protection.md, "Reruns").
#pragma once

#include <vector>

#include "common/wire.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// A descriptor of P's, after the last call of the lost body.
struct DescriptorFacts {
  enum Kind : std::uint8_t { kOther, kRegular, kPipe, kEventFd, kEpoll, kTerminal, kNull };
  /// Of an eventfd(2). Linux shows EFD_SEMAPHORE only from 6.5 on.
  enum Mode : std::uint8_t { kUnknownMode, kCounter, kSemaphore };

  std::int32_t fd = 0;
  /// The lowest descriptor of the same open file description, or of the same pipe or terminal.
  std::int32_t first = 0;
  std::int32_t flags = 0;  ///< as in proc_pid_fdinfo(5), so with O_CLOEXEC
  Kind kind = kOther;
  Mode mode = kUnknownMode;
  std::uint8_t is_private = 0;    ///< no other process has the description, or any end of the pipe
  std::uint8_t is_unchanged = 0;  ///< a regular file, since the image
  std::uint64_t has_record_lock = 0;  ///< which ends if P closes any descriptor of that file
  std::uint64_t inode = 0;
  /// The offset in a regular file, the unread bytes of a pipe, or the count of an eventfd(2).
  std::uint64_t count = 0;
  /// So many bytes at the end of a regular file are the process's own, and nobody has read them.
  std::uint64_t unread_bytes = 0;
};

/// An entry in the interest list of an epoll(7) instance.
struct EpollInterest {
  std::int32_t epoll_fd = 0;
  std::int32_t fd = 0;
  std::uint64_t events = 0;
  std::uint64_t data = 0;
};

struct ThreadFacts {
  std::int32_t tid = 0;
  std::uint32_t signals_told = 0;
};

/// kStored, for StoredAsked::kFacts: the state of P that a rerun has to arrive at.
struct ProcessFacts {
  std::uint64_t position = 0;      ///< of home's frames: every call has had its reply before this
  std::int64_t image_time_ns = 0;  ///< home's CLOCK_REALTIME, shortly before the image was taken
  std::vector<ThreadFacts> threads = {};
  std::vector<DescriptorFacts> descriptors = {};
  std::vector<EpollInterest> interests = {};
  /// Files that were closed and then deleted, unread. `count` is the position of home's frames at
  /// the close(2).
  std::vector<DescriptorFacts> deleted_files = {};
  /// The mappings of io_uring(7), if they are idle. Those of libuv are while it is away.
  std::vector<ForeignRange> idle_rings = {};

  Bytes encode() const;
  static Result<ProcessFacts> decode(ByteView data);
};

/// kTryCall: P is to make a call that no other process can notice. The answer is a kStored with a
/// CallReply, or an empty one if home refuses. A clone(2) asks for a spare thread.
struct TrialCall {
  std::int32_t tid = 0;
  std::int32_t least_fd = 0;  ///< for a file that it opens
  CallRequest request;

  Bytes encode() const;
  static Result<TrialCall> decode(ByteView data);
};

/// How P has to be changed to agree with the body of a rerun.
struct Adjustment {
  enum Kind : std::uint8_t {
    kCut,    ///< take `count` bytes off the end of a regular file
    kDrain,  ///< read `count` bytes
    kWrite,
    kWriteBehind,  ///< to a pipe that may be full, as a collected write
    kSeek,         ///< to the offset `count`
    kClose,
  };

  Kind kind = kClose;
  std::int32_t fd = 0;
  std::uint64_t count = 0;
  Bytes data = {};
};

/// kRerunEnd, which follows the snapshot of the body.
struct RerunEnd {
  /// Of all that is written in adjustments. It fits into a frame.
  static constexpr std::size_t kMostWrittenBytes = 12 << 20;

  std::vector<std::int32_t> tids;
  std::vector<Adjustment> adjustments;  ///< in this order
  bool repeats_output = false;          ///< on a terminal

  Bytes encode() const;
  static Result<RerunEnd> decode(ByteView data);
};

/// kAskToWrite: a thread is about to write to a descriptor, and other threads have worked since the
/// last snapshot. So a rerun might write something else.
struct WriteAsked {
  std::int32_t fd = 0;
  std::uint32_t has_several_writers = 0;
};

/// kMayWrite: the answer.
struct WriteAllowed {
  enum When : std::uint8_t {
    kNow,
    kAfterSnapshot,  ///< which home has ordered
  };

  std::int32_t fd = 0;
  When when = kNow;
  std::array<std::uint8_t, 3> reserved{};
};

}  // namespace drover
