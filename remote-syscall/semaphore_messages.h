// The messages about POSIX semaphores in memory that stays home (docs/internals/protocol.md,
// "Semaphores").
//
// The layout and the algorithm are glibc's: nptl/sem_waitcommon.c and nptl/sem_post.c.
#pragma once

#include <cstdint>

#include "common/result.h"
#include "common/wire.h"

namespace drover {

/// The front of a sem_t. Its first two fields are accessed as one word.
struct SemaphoreState {
  static constexpr std::uint32_t kBetweenProcesses = 128;
  /// What they count in that word.
  static constexpr std::uint64_t kOneToken = 1, kOneWaiter = std::uint64_t{1} << 32;

  std::uint32_t tokens = 0;
  std::uint32_t waiters = 0;
  std::uint32_t sharing = 0;  ///< only sem_init(3) sets it

  std::uint64_t word() const { return std::uint64_t{waiters} << 32 | tokens; }
  bool operator==(const SemaphoreState&) const = default;
};

/// kAskSemaphore: its state is wanted with the reply to the thread's next request.
struct SemaphoreAsked {
  std::uint64_t address = 0;
  /// The semaphore that the thread has released right after this one the last time, or 0.
  std::uint64_t follower = 0;
  std::int32_t tid = 0;
  /// The request is a waiter's futex(2), after which a kTokenTaken is wanted.
  std::uint32_t is_waiter = 0;

  static Result<SemaphoreAsked> decode(ByteView data);
};

/// kSemaphore: just before that reply, or not at all.
struct SemaphoreTold {
  std::int32_t tid = 0;
  SemaphoreState state;
  SemaphoreState follower;  ///< all 0 unless it was asked for and could be read
};

/// kAddToSemaphore. It has no answer.
struct SemaphoreAddition {
  enum What : std::uint32_t { kToken, kWaiter };

  std::uint64_t address = 0;
  std::int32_t tid = 0;
  What what = kToken;

  static Result<SemaphoreAddition> decode(ByteView data);
};

/// kTokenTaken: before the reply to a waiter's futex(2). Home has taken a token and the waiter from
/// `word`, as the thread is about to.
struct TokenTaken {
  std::uint64_t address = 0;
  std::uint64_t word = 0;
  std::int32_t tid = 0;
  std::uint32_t zero = 0;
};

/// kSettleToken: the answer to each kTokenTaken.
struct TokenSettled {
  std::int32_t tid = 0;
  std::uint32_t is_kept = 0;  ///< if not, the thread has gone another way, and home puts both back
};

}  // namespace drover
