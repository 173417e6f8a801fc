// Pages that forked processes have in common, kept in memory for the next of them to arrive.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "common/owned_fd.h"

namespace drover {

class TransientContents {
 public:
  using Clock = std::chrono::steady_clock;
  /// Since the last use.
  static constexpr std::chrono::seconds kLife{30};
  /// Each takes a descriptor.
  static constexpr std::size_t kMost = 16384;

  std::optional<OwnedFd> find(const std::string& name, Clock::time_point now);
  /// They take a small part of the memory that the node has left.
  bool has_room(std::uint64_t size, std::uint64_t available_bytes) const;
  /// `file` is sealed and verified.
  void keep(const std::string& name, const OwnedFd& file, std::uint64_t size,
            Clock::time_point now);
  /// Drops those that are too old, and all if others need the memory.
  void expire(Clock::time_point now, std::uint64_t available_bytes);
  bool empty() const { return kept_.empty(); }

 private:
  struct Kept {
    OwnedFd file;
    std::uint64_t size = 0;
    Clock::time_point used;
  };

  std::map<std::string, Kept> kept_;
  std::uint64_t bytes_ = 0;
};

}  // namespace drover
