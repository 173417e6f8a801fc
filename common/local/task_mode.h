// Which programs of a job run as tasks (mosrun --tasks, docs/tasks.md).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/result.h"

namespace drover {

/// The numbers are in job records.
enum class TaskMode : std::uint8_t {
  kOff,
  kAuto,  ///< where a gain is expected
  kAll,
};

inline std::string_view task_mode_name(TaskMode mode) {
  return mode == TaskMode::kOff ? "off" : mode == TaskMode::kAuto ? "auto" : "all";
}

/// The mode of that name.
inline Result<TaskMode> task_mode_named(std::string_view name) {
  for (const TaskMode mode : {TaskMode::kOff, TaskMode::kAuto, TaskMode::kAll})
    if (name == task_mode_name(mode)) return mode;
  return invalid_input("must be off, auto or all, not " + std::string(name));
}

}  // namespace drover
