// The channel between an agent and a host, which all their tasks share. Any thread may send; one
// receives.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <mutex>

#include "common/net/secure_channel.h"
#include "migrate/tasks/mailbox.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class Link {
 public:
  /// Parsing multiplies a message's size by up to sixty.
  static constexpr std::size_t kMostMessageBytes = 2 << 20;
  /// Below this they are always compressed: most such are about names, and shrink to a fifth.
  static constexpr std::size_t kSmallMessageBytes = 64 << 10;
  static constexpr std::chrono::seconds kHeartbeat{1};
  /// A task that waits for the link says so this often, since a CPU at home may be idle meanwhile.
  static constexpr std::chrono::milliseconds kProgressPeriod{200};
  /// A peer that is silent for so long is lost.
  static constexpr std::chrono::seconds kSilence{8};

  static Result<SecureChannel> handshake(OwnedFd socket, ChannelRole role, const std::string& key);
  /// Large messages from home are compressed only while the link is the limit, to spare its CPU.
  enum class End : bool { kHome, kNode };
  Link(SecureChannel channel, End end);

  /// Does not wait. A failure ends `run`.
  void send(const google::protobuf::MessageLite& message);
  /// Waits until little is left to be sent. Not for the receiving thread.
  void await_room();
  /// Ends `run`.
  void close(Error why);
  bool is_open() const { return is_open_; }
  /// As is_link_slow.
  bool is_slow();
  /// What so many bytes of messages have come to on the wire, on average.
  std::uint64_t on_wire(std::uint64_t bytes) const;

  /// Receives until the link ends or `take` fails, and says why. Calls `tick` with each heartbeat,
  /// and `look`, if there is one, each kProgressPeriod.
  Error run(const std::function<Status(ByteView)>& take, const std::function<void()>& tick,
            const std::function<void()>& look = {});

 private:
  Result<std::optional<Frame>> receive_or_wait(std::chrono::milliseconds patience);

  bool is_worth_compressing(std::size_t bytes);
  Status unpack(const Frame& frame, const std::function<Status(ByteView)>& take);

  const End end_;
  std::mutex mutex_;  // for the next two
  SecureChannel channel_;
  std::chrono::steady_clock::time_point was_limit_at_;
  Mailbox<Status> wake_;  // an error: the link has ended
  std::atomic<bool> is_open_ = true;
  std::atomic<std::uint64_t> plain_bytes_ = 1, wire_bytes_ = 1;  // both ways
};

}  // namespace drover::tasks
