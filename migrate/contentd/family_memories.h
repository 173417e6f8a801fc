// The bases of families of forked processes, kept for the siblings that follow
// (docs/internals/protocol.md, "A family moves once"). They are never written to a file system.
#pragma once

#include <chrono>
#include <map>
#include <set>
#include <string>

#include "common/owned_fd.h"

namespace drover {

class FamilyMemories {
 public:
  using Clock = std::chrono::steady_clock;
  /// After the last guest that has used it: a parent may fork one child after the other.
  static constexpr std::chrono::seconds kLife{30};
  static constexpr std::size_t kMost = 256;
  /// Those that no guest uses take no more than this part of the memory that the node has left.
  static constexpr std::uint64_t kAvailablePerUnused = 4;

  /// Not valid if there is none.
  OwnedFd find(const std::string& name) const;
  bool has_room() const { return kept_.size() < kMost; }
  /// `file` is sealed.
  void keep(const std::string& name, OwnedFd file, Clock::time_point now);
  /// Drops those that have not been in use for too long, and all unused ones if others need the
  /// memory.
  void expire(Clock::time_point now, const std::set<std::string>& in_use,
              std::uint64_t available_bytes);
  bool empty() const { return kept_.empty(); }

 private:
  struct Kept {
    OwnedFd file;
    std::uint64_t bytes = 0;
    Clock::time_point used;
  };

  std::map<std::string, Kept> kept_;
};

/// Of the machine, or of the container that the node is.
std::uint64_t memory_left_on_node();

}  // namespace drover
