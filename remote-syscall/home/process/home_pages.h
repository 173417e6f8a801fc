// Maps in P the page of a semaphore that a process opens while it is away.
// The page stays home (memory_access.h), and so the process need not come there for it.
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/file_mapping.h"
#include "remote-syscall/home/files/file_holder.h"

namespace drover {

class HomePages {
 public:
  /// For a call that `MappingCall::is_of_semaphore()`, by a thread that is stopped. Gives the
  /// page's number with kMappedAtHome; nothing if the call fails, or has to be made at home.
  Result<std::optional<std::int64_t>> map(const HollowThread& thread, const MappingCall& call,
                                          HomeFiles& files, const FileHolder& holder);

 private:
  std::uint32_t next_ = 0;
};

}  // namespace drover
