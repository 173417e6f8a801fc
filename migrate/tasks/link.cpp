#include "migrate/tasks/link.h"

#include <poll.h>

#include <thread>

namespace drover::tasks {

Result<SecureChannel> Link::handshake(OwnedFd socket, ChannelRole role, const std::string& key) {
  if (key.size() != sizeof(ChannelKey)) return malformed("invalid channel key");
  return SecureChannel::open(std::move(socket), role, unpacked<ChannelKey>(key), kSilence);
}

Link::Link(SecureChannel channel) : channel_(std::move(channel)) {
  channel_.send_without_waiting();
}

void Link::send(const google::protobuf::MessageLite& message) {
  constexpr std::uint16_t kOnlyFrameType = 1;
  const Bytes bytes = encode_message(message);
  const std::lock_guard lock(mutex_);
  const std::uint64_t received = channel_.bytes_received();
  if (const Status sent = channel_.send(kOnlyFrameType, bytes); !sent) return close(sent.error());
  // Neither shows in the poll that the receiver is in.
  if (channel_.unsent() != 0 || channel_.bytes_received() != received) wake_.put({});
}

void Link::await_room() {
  for (; is_open_; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
    const std::lock_guard lock(mutex_);
    if (channel_.unsent() < kPartBytes) return;
  }
}

void Link::close(Error why) {
  if (is_open_.exchange(false)) wake_.put(std::move(why));
}

Error Link::run(const std::function<Status(ByteView)>& take, const std::function<void()>& tick) {
  using Clock = std::chrono::steady_clock;
  auto next_tick = Clock::now();
  // Counted in heartbeats, since this thread may itself have stood still.
  for (std::chrono::seconds silence{0};;) {
    for (const Status& status : wake_.take()) {
      if (status) continue;
      const std::lock_guard lock(mutex_);
      channel_.abort();
      return status.error();
    }
    if (Clock::now() >= next_tick) {
      next_tick = Clock::now() + kHeartbeat;
      silence += kHeartbeat;
      if (silence > kSilence) close(unreachable("it is not responding"));
      send(wire::ToHost());
      tick();
    }
    const auto frame = receive_or_wait();
    if (!frame) close(frame.error());
    if (!frame || !*frame) continue;
    silence = {};
    const Bytes& payload = (*frame)->payload;
    const Status taken =
        payload.size() > kMostMessageBytes ? malformed("message too long") : take(payload);
    if (!taken) close(taken.error());
  }
}

Result<std::optional<Frame>> Link::receive_or_wait() {
  std::unique_lock lock(mutex_);
  auto frame = channel_.receive();
  if (!frame || *frame) return frame;
  std::array<pollfd, 2> waits{
      {{channel_.poll_fd(), channel_.poll_events(), 0}, {wake_.fd(), POLLIN, 0}}};
  lock.unlock();
  ::poll(waits.data(), waits.size(), std::chrono::milliseconds(kHeartbeat).count() / 2);
  return frame;
}

}  // namespace drover::tasks
