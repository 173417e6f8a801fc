// What the parts of a ControlBus share: its settings and its queues.
#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <mutex>
#include <zmq.hpp>

#include "common/net/control_bus.h"

namespace drover::bus {

using Clock = std::chrono::steady_clock;

inline zmq::const_buffer zmq_view(ByteView bytes) { return {bytes.data(), bytes.size()}; }

/// In what the buses differ.
struct Plane {
  const char* name;
  CurvePublicKey NodePublicKeys::*key;
  const Member* (Membership::*by_key)(const CurvePublicKey&) const;
  std::uint16_t (*port)(std::uint16_t control_port);
  std::size_t max_message_bytes;
  std::size_t max_queued_messages;  // to one node, and from one
  std::size_t max_queued_bytes;
  std::chrono::seconds message_life;
  std::chrono::seconds idle;  // after which a connection closes; 0: never
  bool says_losses;

  bool has_room(std::size_t messages, std::size_t bytes, std::size_t size) const {
    return messages < max_queued_messages && bytes + size <= max_queued_bytes;
  }
  /// The options of both the sending and the receiving sockets.
  void set_common(zmq::socket_t& socket) const;
};

struct Queue {
  struct Item {
    Bytes payload;
    Clock::time_point since;
  };
  std::deque<Item> items;
  std::size_t bytes = 0;

  void pop() {
    bytes -= items.front().payload.size();
    items.pop_front();
  }
};

struct Waiting {
  std::size_t messages = 0;
  std::size_t bytes = 0;
  bool said = false;  // that some were dropped
};

/// The lists of interface and thread meet under one mutex, held for moments.
struct Shared {
  std::mutex mutex;
  std::shared_ptr<const Membership> members;
  std::map<std::string, Queue> outgoing;
  std::deque<BusMessage> incoming;
  std::map<std::string, Waiting> waiting;  // what of each node is in `incoming`
  // Nodes whose trust ended while the ROUTER may still hold connections of theirs.
  // With each the revision in which it ended: it may end again, by other keys.
  std::map<std::string, std::uint64_t> distrusted;
  std::uint64_t revision = 0;
  FoundAddresses found;
  bool stop = false;
};

}  // namespace drover::bus
