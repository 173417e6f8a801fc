// Which CRIU this machine has.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "common/result.h"

namespace drover::checkpoint {

/// Whether `criu --version` has printed 4.1.1 or later. Earlier ones fail on current kernels.
bool is_recent_criu(std::string_view version_text);

/// Asks the program whether it is 4.2 or later.
bool keeps_guard_regions(const std::string& program);

class CriuProgram {
 public:
  /// `own_directory`: that of Drover's programs, where a package puts a CRIU if it brings one.
  explicit CriuProgram(std::string own_directory) : own_directory_(std::move(own_directory)) {}

  /// The path of the system's, if that is recent enough, or else of Drover's. A program is asked
  /// for its version once. The error says what to install.
  Result<std::string> find();

 private:
  std::string own_directory_;
  std::map<std::string, bool> recent_;  // by path and file_stamp
};

}  // namespace drover::checkpoint
