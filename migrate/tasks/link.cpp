#include "migrate/tasks/link.h"

#include <poll.h>

#include <thread>

#include "migrate/compression.h"

namespace drover::tasks {
namespace {

constexpr std::uint16_t kPlainFrame = 1, kCompressedFrame = 2;

}  // namespace

Result<SecureChannel> Link::handshake(OwnedFd socket, ChannelRole role, const std::string& key) {
  if (key.size() != sizeof(ChannelKey)) return malformed("invalid channel key");
  return SecureChannel::open(std::move(socket), role, unpacked<ChannelKey>(key), kSilence);
}

Link::Link(SecureChannel channel, End end) : end_(end), channel_(std::move(channel)) {
  channel_.send_without_waiting();
}

void Link::send(const google::protobuf::MessageLite& message) {
  const Bytes plain = encode_message(message);
  const auto packed = is_worth_compressing(plain.size()) ? compress_piece(plain) : std::nullopt;
  plain_bytes_ += plain.size();
  wire_bytes_ += packed ? packed->size() : plain.size();
  const std::lock_guard lock(mutex_);
  const std::uint64_t received = channel_.bytes_received();
  const Status sent =
      packed ? channel_.send(kCompressedFrame, *packed) : channel_.send(kPlainFrame, plain);
  if (!sent) return close(sent.error());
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

Error Link::run(const std::function<Status(ByteView)>& take, const std::function<void()>& tick,
                const std::function<void()>& look) {
  using Clock = std::chrono::steady_clock;
  auto next_tick = Clock::now(), next_look = next_tick;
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
    if (look && Clock::now() >= next_look) {
      next_look = Clock::now() + kProgressPeriod;
      look();
    }
    const auto frame =
        receive_or_wait(look ? kProgressPeriod : std::chrono::milliseconds(kHeartbeat) / 2);
    if (!frame) close(frame.error());
    if (!frame || !*frame) continue;
    silence = {};
    if (const Status taken = unpack(**frame, take); !taken) close(taken.error());
  }
}

bool Link::is_slow() {
  const std::lock_guard lock(mutex_);
  return is_link_slow(channel_.poll_fd());
}

// A node may say any number, but no task has more than this.
std::uint64_t Link::on_wire(std::uint64_t bytes) const {
  constexpr std::uint64_t kMostBytes = 1ULL << 40;
  const double share = static_cast<double>(wire_bytes_) / static_cast<double>(plain_bytes_);
  return static_cast<std::uint64_t>(static_cast<double>(std::min(bytes, kMostBytes)) *
                                    std::min(share, 1.0));
}

// Parts are often asked for one by one. A link that lets bursts through looks fast for each of
// them.
bool Link::is_worth_compressing(std::size_t bytes) {
  if (end_ == End::kNode || bytes < kSmallMessageBytes) return true;
  const std::lock_guard lock(mutex_);
  const auto now = std::chrono::steady_clock::now();
  if (is_link_the_limit(channel_.poll_fd())) was_limit_at_ = now;
  return now < was_limit_at_ + kHeartbeat;
}

Status Link::unpack(const Frame& frame, const std::function<Status(ByteView)>& take) {
  if (frame.payload.size() > kMostMessageBytes) return malformed("message too long");
  wire_bytes_ += frame.payload.size();
  if (frame.type != kCompressedFrame) {
    plain_bytes_ += frame.payload.size();
    return take(frame.payload);
  }
  DROVER_TRY(const Bytes plain, decompress_piece(frame.payload, kMostMessageBytes));
  plain_bytes_ += plain.size();
  return take(plain);
}

Result<std::optional<Frame>> Link::receive_or_wait(std::chrono::milliseconds patience) {
  std::unique_lock lock(mutex_);
  auto frame = channel_.receive();
  if (!frame || *frame) return frame;
  std::array<pollfd, 2> waits{
      {{channel_.poll_fd(), channel_.poll_events(), 0}, {wake_.fd(), POLLIN, 0}}};
  lock.unlock();
  ::poll(waits.data(), waits.size(), static_cast<int>(patience.count()));
  return frame;
}

}  // namespace drover::tasks
