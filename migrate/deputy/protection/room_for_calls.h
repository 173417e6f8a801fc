// Makes the spool give way before a call of the process finds their common disk full. migrated does
// the same for all writers (migrate/migrated/moves/spool_keeper.h), but a fast one can outrun it.
#pragma once

#include "migrate/deputy/protection/spool_directory.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class RoomForCalls {
 public:
  /// `directory` outlives this.
  RoomForCalls(const SpoolDirectory& directory, pid_t pid) : directory_(directory), pid_(pid) {}

  void before(const CallRequest& request);

 private:
  bool shares_disk(int fd) const;

  const SpoolDirectory& directory_;
  pid_t pid_;
  std::chrono::steady_clock::time_point due_;
};

}  // namespace drover
