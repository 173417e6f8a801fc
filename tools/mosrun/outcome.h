// What has become of a command of a file.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <string>

#include "tools/mosrun/command_reader.h"

namespace drover::mosrun {

struct Outcome {
  enum class Kind {
    kFinished,  ///< by itself, as `wait_status` says
    kTimedOut,
    kCancelled,
    kLost,         ///< with the node `lost_on`
    kInterrupted,  ///< with the whole run
    kNotStarted,
  };

  FileCommand command;
  Kind kind = Kind::kNotStarted;
  int wait_status = 0;
  std::string lost_on{};
  std::chrono::system_clock::time_point began{};
  std::chrono::duration<double> took{};
  off_t output_bytes = 0;  ///< if its output was collected
  std::string ran_on{};    ///< as in JobEnd

  /// Whether --resume is to skip it.
  bool is_over() const {
    return kind == Kind::kFinished || kind == Kind::kTimedOut || kind == Kind::kCancelled;
  }
  bool succeeded() const { return kind == Kind::kFinished && wait_status == 0; }
};

}  // namespace drover::mosrun
