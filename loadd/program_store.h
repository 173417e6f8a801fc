// The file in which a ProgramHistory outlasts loadd: what ProgramHistory::encode gives, behind its
// SHA-256. It is rewritten in place, since loadd's user may not write to the directory. A damaged
// one counts as empty, and costs a first run.
#pragma once

#include <string>

#include "common/owned_fd.h"
#include "loadd/placement/program_history.h"

namespace drover {

class ProgramStore {
 public:
  /// Before loadd gives up its privileges. Failures are logged.
  void open(const std::string& path, ProgramHistory& history);
  void save(const ProgramHistory& history);

 private:
  std::string path_;
  OwnedFd file_;
  Bytes saved_;
};

}  // namespace drover
