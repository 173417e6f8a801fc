// mosrun --results: files with each command's output and line number, under the names that
// parallel(1) gives them when it reads commands from its input.
#pragma once

#include <string>

#include "common/result.h"
#include "tools/mosrun/command_reader.h"
#include "tools/mosrun/output.h"

namespace drover::mosrun {

class ResultFiles {
 public:
  static Result<ResultFiles> parse(const std::string& name);

  /// Makes the files of a command. With `goes_on` what they hold stays.
  Result<Collected> open(const FileCommand& command, bool goes_on) const;

 private:
  std::string stem_of(const FileCommand& command) const;

  std::string name_;
};

}  // namespace drover::mosrun
