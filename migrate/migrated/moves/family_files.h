// The memory files in which the deputies of siblings tell each other of their base
// (migrate/deputy/departure/family_record.h). We only keep them, one for each parent and user.
#pragma once

#include <map>
#include <tuple>

#include "common/event_loop.h"
#include "common/owned_fd.h"

namespace drover {

class FamilyFiles {
 public:
  /// After its last use. If it is gone, the next sibling sends a base of its own.
  static constexpr std::chrono::minutes kLife{10};
  static constexpr std::size_t kMost = 64;

  explicit FamilyFiles(EventLoop& loop) : loop_(loop) {}

  /// Null if the process has executed a program since its fork, or there is no file to be had.
  /// Valid until the next call.
  const OwnedFd* of(pid_t pid);

 private:
  using Family = std::tuple<pid_t, std::uint64_t, uid_t>;  // its parent's pid and start; its user
  struct File {
    OwnedFd fd;
    EventLoop::Clock::time_point used;
    EventLoop::Hold expiry;
  };

  EventLoop& loop_;
  std::map<Family, File> files_;
};

}  // namespace drover
