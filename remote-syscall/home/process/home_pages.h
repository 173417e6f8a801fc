// Maps in P a page that a process which is away wants to share with others, such as a semaphore.
// The page stays home (memory_access.h), and so the process need not come there for it.
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/file_mapping.h"
#include "remote-syscall/home/files/file_holder.h"

namespace drover {

class HomePages {
 public:
  /// For a call that `MappingCall::is_of_shared_page()`, by a thread that is stopped. Gives the
  /// page's number with kMappedAtHome; nothing if the call fails, or has to be made at home.
  Result<std::optional<std::int64_t>> map(const HollowThread& thread, const MappingCall& call,
                                          HomeFiles& files, const FileHolder& holder);

 private:
  std::uint32_t next_ = 0;
};

}  // namespace drover
