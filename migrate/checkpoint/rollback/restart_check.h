// Decides, before anything is changed, whether a restart would give the result of an unbroken run.
#pragma once

#include <string>
#include <vector>

#include "common/local/restart.pb.h"
#include "common/result.h"
#include "migrate/checkpoint/rollback/rollback_plan.h"
#include "migrate/checkpoint/store/store.h"

namespace drover::checkpoint {

struct CheckedRestart {
  RollbackPlan files;
  std::vector<std::string> notes{};  ///< for the user, a line each
};

/// So many are named in a message; all of them in the file checkpoint.obstacles.
inline constexpr std::size_t kMostNamedObstacles = 5;

/// The error names what stands in the way. With --force that becomes a note, unless the job's
/// processes could not be restored at all. `checkpoint` outlives the result.
Result<CheckedRestart> check_restart(const restart::Order& order, const Checkpoint& checkpoint);

}  // namespace drover::checkpoint
