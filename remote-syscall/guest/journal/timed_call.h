// Calls that end by themselves after some time. In a replay that has to be the replay's time.
#pragma once

#include <linux/seccomp.h>

#include <ctime>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

struct CallTimeout {
  enum Kind : std::uint8_t { kSleep, kFutex, kPoll };

  Kind kind = kSleep;
  std::int64_t ns = 0;
  std::optional<clockid_t> until = {};  ///< `ns` is a time of this clock, not a length
};

/// Of a LocalSleep, or a wait for a futex in the body. Nothing if it has none, or an invalid one.
std::optional<CallTimeout> timeout_of_call(const Body& body, const seccomp_data& call);

/// Of a sleep, poll(2) or select(2) that goes home, and gives 0 when that is over.
std::optional<CallTimeout> timeout_at_home(const Body& body, const seccomp_data& call);

/// An epoll_wait(2) without a signal mask. If it finds nothing it leaves P as it was, and runtimes
/// make it in any thread and as often as they like.
struct PollCall {
  std::int32_t fd = 0;
  std::int32_t most_events = 0;
  std::int32_t timeout_ms = 0;

  static std::optional<PollCall> of(int number, const CallArguments& arguments);
  /// The same for all that may stand for each other.
  std::uint64_t key() const {
    return std::uint64_t{static_cast<std::uint32_t>(fd)} << 32 |
           static_cast<std::uint32_t>(most_events);
  }
};

/// A clock_nanosleep(2) until a time. Its thread has added a length to a reading, which in a replay
/// may not be the recorded one.
struct SleepCall {
  std::int64_t clock = 0;
  std::int64_t until_ns = 0;

  static std::optional<SleepCall> of(const Body& body, int number, const CallArguments& arguments);
  bool is_like(const SleepCall& recorded) const {
    constexpr std::int64_t kMostDifferenceNs = 250'000'000;
    return clock == recorded.clock && recorded.until_ns > until_ns - kMostDifferenceNs &&
           recorded.until_ns < until_ns + kMostDifferenceNs;
  }
  CallTimeout timeout() const {
    return {CallTimeout::kSleep, until_ns, static_cast<clockid_t>(clock)};
  }
};

}  // namespace drover
