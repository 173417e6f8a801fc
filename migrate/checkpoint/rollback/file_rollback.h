// Carries out a RollbackPlan. Nothing is lost: what is removed, cut off or overwritten is kept.
#pragma once

#include <map>
#include <string>

#include "common/result.h"
#include "migrate/checkpoint/rollback/rollback_plan.h"
#include "migrate/checkpoint/store/store.h"

namespace drover::checkpoint {

/// Whether `roll_back_files` would keep anything.
bool keeps_something(const RollbackPlan& plan);

/// What is kept goes into the new directory `kept`, by the files' paths, and is on disk before any
/// file is changed. If this is cut short, a new plan does the rest.
Status roll_back_files(const Checkpoint& checkpoint, const RollbackPlan& plan,
                       const std::string& kept);

/// Puts the copies of the plan's upgraded programs where they outlast the checkpoint. Gives their
/// paths by those of the originals.
Result<std::map<std::string, std::string>> provide_programs(const Checkpoint& checkpoint,
                                                            const RollbackPlan& plan);

}  // namespace drover::checkpoint
