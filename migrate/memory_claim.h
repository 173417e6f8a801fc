// Memory at home that a process on its way there is yet to fill, and which no other is to count on.
//
// A forced homecoming needs no daemon, so the claims of a node are records in a file. One counts
// while it is locked, and so ends with its holder (fcntl(2), "Open file description locks").
#pragma once

#include <sys/types.h>

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "migrate/memory_limits.h"

namespace drover {

class MemoryClaim {
 public:
  /// In the run directory.
  static constexpr char kFile[] = "/memory-claims";

  /// For the process `pid`. If `file` cannot be used, other claims are not counted.
  MemoryClaim(const std::string& file, pid_t pid);

  /// Claims what the process lacks of `size` bytes, instead of what was claimed before. The value
  /// is how many bytes it may take before it has to ask again, even beyond `size`. kNodeRefused if
  /// they do not fit; nothing is claimed then.
  Result<std::uint64_t> renew(std::uint64_t size);
  /// What the process takes, a guest of this node frees: only its own control groups need room.
  void take_from_guest() { is_from_guest_ = true; }

 private:
  struct Record {
    std::uint64_t bytes = 0;
    std::array<std::uint64_t, 15> domains{};  // the rest are kMachine
  };

  Result<std::uint64_t> decide(std::uint64_t size, Record& own) const;
  std::vector<Record> read_others() const;
  void publish(const Record& own);

  OwnedFd file_;
  pid_t pid_;
  bool is_from_guest_ = false;
  std::vector<CgroupDirectory> groups_;
  std::optional<off_t> offset_;
  std::optional<std::uint64_t> granted_size_;
};

}  // namespace drover
