// The reads by which a pool's worker takes an item from a pipe, under a lock that is a semaphore
// (docs/internals/protocol.md, "Semaphores").
//
// Bytes cannot be put back into a pipe, so home only shows the first message, and takes it out when
// it has been read here. Nobody else may read in between. That is so for a thread that reads a
// message's size and then its rest: another reader could tear it at home, too. So a thread has to
// do exactly this, and release the lock, several times in a row before its reads are answered.
#pragma once

#include <optional>
#include <utility>

#include "remote-syscall/guest/shortcuts/shortcut.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

class QueueReads {
 public:
  /// `body` outlives this.
  explicit QueueReads(const Body& body) : body_(body) {}

  /// The first call that a thread sends home after it has used a semaphore.
  void note_first_call(const HeldCall& call, std::uint64_t semaphore);
  /// As in SemaphoreAsked.
  std::uint16_t pipe_of(std::uint64_t semaphore, std::int32_t tid) const;
  /// The thread has the lock, and this is what it would read.
  void begin_turn(ByteView message);
  /// Has to see every call. `may_answer`: all since the turn began has happened on the node.
  ShortAnswer answer(const HeldCall& call, bool may_answer);
  void note_post(std::uint64_t semaphore);

  bool has_untold() const { return untold_bytes_ > 0; }
  FrontRead take_untold() { return {tid_, std::exchange(untold_bytes_, 0)}; }

 private:
  const Body& body_;
  std::uint64_t semaphore_ = 0;
  std::int32_t tid_ = 0;
  std::uint16_t pipe_ = 0;
  int regular_turns_ = 0;  // in a row
  Bytes message_;          // empty between turns
  std::size_t position_ = 0;
  std::uint32_t untold_bytes_ = 0;
};

}  // namespace drover
