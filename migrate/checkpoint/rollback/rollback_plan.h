// What a restart has to do to the job's files, and what stands in its way. What the job has changed
// since the checkpoint is undone. What others have changed stays, and is in the way only if the job
// has the file open, or has changed it too. Files of the job that they have removed are recreated.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/manifest.pb.h"
#include "migrate/checkpoint/rollback/server_clocks.h"

namespace drover::checkpoint {

struct RollbackStep {
  enum class Action : std::uint8_t {
    kRemove,
    kMoveBack,  ///< from `source`
    kCreate,
    kCutBack,
    kOverwrite,
    kSetAttributes,
  };
  Action action;
  std::string path;
  const JobFile* then = nullptr;
  std::string source{};
};

struct RollbackPlan {
  /// Directories before their entries. With obstacles, they are what can be done all the same.
  std::vector<RollbackStep> steps;
  /// Programs and libraries that others have replaced: the job gets the checkpoint's copies.
  std::vector<const JobFile*> upgraded;
  std::vector<std::string> obstacles;  ///< in words
  bool is_possible = true;             ///< false if the job's processes could not be restored
  /// The first record of the change log that begins after these steps.
  ChangeRecord next_log;
};

/// Changes none of the job's files. `manifest` outlives the result. `boot_ns`: own_boot_ns.
RollbackPlan plan_rollback(const Manifest& manifest, const Changes& changes, ServerClocks& clocks,
                           std::int64_t boot_ns);

}  // namespace drover::checkpoint
