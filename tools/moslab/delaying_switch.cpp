#include "tools/moslab/delaying_switch.h"

#include <arpa/inet.h>
#include <linux/if_packet.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <utility>
#include <vector>

namespace drover::moslab {
namespace {

/// struct virtio_net_hdr, which comes before each frame. With it a frame is not cut to the MTU, nor
/// its checksum computed, which makes a gigabit cheap.
constexpr std::size_t kOffloadHeader = 10;
constexpr std::size_t kLargestFrame = 128 << 10;
/// Beyond so many bytes on their way frames are dropped, as by any switch.
constexpr int kSwitchBuffer = 64 << 20;
constexpr std::size_t kMostStations = 4096;

class DelayingSwitch {
 public:
  using Clock = std::chrono::steady_clock;

  DelayingSwitch(OwnedFd ports, Clock::duration delay) : ports_(std::move(ports)), delay_(delay) {}

  /// Takes one frame in; false if there is none.
  bool receive() {
    sockaddr_ll from{};
    socklen_t from_size = sizeof from;
    const ssize_t size = recvfrom(ports_.get(), buffer_.data(), buffer_.size(), MSG_DONTWAIT,
                                  reinterpret_cast<sockaddr*>(&from), &from_size);
    if (size < 0) return false;
    if (size < static_cast<ssize_t>(kOffloadHeader + ETH_HLEN) || queued_ + size > kSwitchBuffer)
      return true;
    queue_.push_back(
        {Clock::now() + delay_, from.sll_ifindex, {buffer_.begin(), buffer_.begin() + size}});
    queued_ += size;
    if (stations_.size() >= kMostStations) stations_.clear();
    stations_[queue_.back().address_at(ETH_ALEN)] = from.sll_ifindex;
    return true;
  }

  void send_due() {
    for (; !queue_.empty() && queue_.front().due <= Clock::now(); queue_.pop_front()) {
      const Frame& frame = queue_.front();
      const auto station = stations_.find(frame.address_at(0));
      // A node that was started again is on another port.
      if (station == stations_.end() || (!send(frame, station->second) && errno == ENXIO))
        flood(frame);
      queued_ -= std::ssize(frame.bytes);
    }
  }

  void wait() const {
    std::optional<timespec> timeout;
    if (!queue_.empty()) {
      const std::chrono::nanoseconds left = std::max(queue_.front().due - Clock::now(), {});
      timeout = {left.count() / std::nano::den, left.count() % std::nano::den};
    }
    pollfd readable{ports_.get(), POLLIN, 0};
    ppoll(&readable, 1, timeout ? &*timeout : nullptr, nullptr);
  }

 private:
  using Address = std::array<std::uint8_t, ETH_ALEN>;
  struct Frame {
    Clock::time_point due;
    int port = 0;  ///< that it came from
    std::vector<std::uint8_t> bytes;

    Address address_at(std::size_t offset) const {
      Address address{};
      std::copy_n(&bytes[kOffloadHeader + offset], address.size(), address.begin());
      return address;
    }
  };

  bool send(const Frame& frame, int port) const {
    sockaddr_ll to{};
    to.sll_family = AF_PACKET;
    to.sll_ifindex = port;
    return sendto(ports_.get(), frame.bytes.data(), frame.bytes.size(), MSG_DONTWAIT,
                  reinterpret_cast<const sockaddr*>(&to), sizeof to) >= 0;
  }

  void flood(const Frame& frame) const {
    struct if_nameindex* const all = if_nameindex();
    if (all == nullptr) return;
    for (const auto* port = all; port->if_index != 0; ++port)
      if (std::cmp_not_equal(port->if_index, frame.port))
        send(frame, static_cast<int>(port->if_index));
    if_freenameindex(all);
  }

  OwnedFd ports_;
  Clock::duration delay_;
  std::vector<std::uint8_t> buffer_ = std::vector<std::uint8_t>(kLargestFrame);
  std::deque<Frame> queue_;
  ssize_t queued_ = 0;
  std::map<Address, int> stations_;  ///< the port on which each was last heard
};

}  // namespace

Result<OwnedFd> open_switch_ports() {
  OwnedFd ports(socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, htons(ETH_P_ALL)));
  const auto set = [&](int level, int option, int value) {
    return setsockopt(ports.get(), level, option, &value, sizeof value) == 0;
  };
  if (!ports || !set(SOL_PACKET, PACKET_VNET_HDR, 1) ||
      !set(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1) ||
      !set(SOL_SOCKET, SO_RCVBUFFORCE, kSwitchBuffer) ||
      !set(SOL_SOCKET, SO_SNDBUFFORCE, kSwitchBuffer)) {
    return errno_error("rtt: open a packet socket");
  }
  return ports;
}

void forward_frames(OwnedFd ports, std::chrono::nanoseconds delay) {
  prctl(PR_SET_TIMERSLACK, 1);
  setpriority(PRIO_PROCESS, 0, PRIO_MIN);
  for (DelayingSwitch frames(std::move(ports), delay);;) {
    frames.send_due();
    if (!frames.receive()) frames.wait();
  }
}

}  // namespace drover::moslab
