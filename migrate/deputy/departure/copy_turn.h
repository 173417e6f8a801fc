// A turn to pre-copy a process. Home reads and hashes all of its memory again in the pause, so
// deputies that share a CPU make each other's pauses too long, and all those moves fail. In turn
// they need no more time in all, and the first process leaves sooner.
//
// A turn is a record lock (fcntl(2)) behind the end of a file that all deputies of the node have.
#pragma once

#include <chrono>
#include <optional>

#include "common/owned_fd.h"

namespace drover {

class CopyTurn {
 public:
  /// A move that needs longer is probably waiting for the link, and is not to hold others up.
  /// The time for which the deputy waits for a CPU does not count: without root, that is most of
  /// it.
  static constexpr std::chrono::seconds kLongest{4};

  /// There are `turns` in all. `file` outlives this.
  CopyTurn(const OwnedFd& file, unsigned turns) : file_(file), turns_(turns) {}
  CopyTurn(const CopyTurn&) = delete;
  CopyTurn& operator=(const CopyTurn&) = delete;
  ~CopyTurn() { end(); }

  /// False if other processes have them all.
  bool take();
  void end_if_over();
  void end();

 private:
  bool set_lock(short kind, unsigned turn) const;

  const OwnedFd& file_;
  unsigned turns_;
  std::optional<unsigned> taken_;
  std::chrono::steady_clock::time_point began_;
  std::chrono::nanoseconds delay_before_{};
};

}  // namespace drover
