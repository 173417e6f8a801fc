// The memory with which a forked process has arrived, kept for a moment for its siblings
// (docs/internals/protocol.md, "What home sends only once"). It is never written to a disk.
#pragma once

#include <chrono>
#include <map>
#include <string>

#include "common/owned_fd.h"

namespace drover {

class FamilyMemories {
 public:
  using Clock = std::chrono::steady_clock;
  /// Later the parent's memory may be another.
  static constexpr std::chrono::seconds kLife{30};
  static constexpr std::size_t kMost = 256;
  /// All together take no more than this part of the memory that the node has left.
  static constexpr std::uint64_t kAvailablePerKept = 8;

  /// Not valid if there is none.
  OwnedFd find(const std::string& name) const;
  bool has_room(std::uint64_t size, std::uint64_t available_bytes) const;
  /// `file` is sealed.
  void keep(const std::string& name, OwnedFd file, std::uint64_t size, Clock::time_point now);
  /// Drops those that are too old, and all if others need the memory.
  void expire(Clock::time_point now, std::uint64_t available_bytes);
  bool empty() const { return kept_.empty(); }

 private:
  struct Kept {
    OwnedFd file;
    std::uint64_t size = 0;
    Clock::time_point since;
  };

  std::map<std::string, Kept> kept_;
  std::uint64_t bytes_ = 0;
};

/// Of the machine, or of the container that the node is.
std::uint64_t memory_left_on_node();

}  // namespace drover
