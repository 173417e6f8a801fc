// Keeps the guests' memory within what the node can spare, by the rules in guest_memory.h.
#pragma once

#include "migrate/migrated/guests/guest_memory.h"
#include "migrate/migrated/guests/guest_recalls.h"

namespace drover {

class GuestMemoryWatch {
 public:
  /// All outlive this. `most_bytes`: of all guests together, or 0.
  GuestMemoryWatch(EventLoop& loop, PlaceTable& table, GuestRecalls& recalls,
                   std::uint64_t most_bytes)
      : loop_(loop), table_(table), recalls_(recalls), most_bytes_(most_bytes) {}

  NodeMemory node_memory() const;

  /// Now, and then for as long as there are guests.
  void watch_memory();
  /// What has been admitted and has not arrived yet, in bytes.
  std::uint64_t promised_memory() const;
  /// The daemon ends: nobody would raise the limit when the node's own work needs less.
  void lift_limit() const;

 private:
  void relieve_memory(const NodeMemory& memory);
  void fail_arrivals();
  void discard_held_guest();
  static GuestMemory measure(Place& place, EventLoop::Clock::time_point now);
  static void pause_if_growing(Place& place, const GuestMemory& guest, const NodeMemory& memory);

  EventLoop& loop_;
  PlaceTable& table_;
  GuestRecalls& recalls_;
  std::uint64_t most_bytes_;
  std::string memory_cgroup_ = top_memory_cgroup();
  EventLoop::Hold memory_check_;
  bool said_unlimited_ = false;
};

}  // namespace drover
