// The file in which the records of programs outlast loadd: a SHA-256 of the rest, a number for the
// format, and the message ProgramRecords. It is rewritten in place, since loadd's user may not
// write to the directory. A damaged one counts as empty, and costs a first run.
#pragma once

#include <string>

#include "common/owned_fd.h"
#include "common/placement/program_records.h"
#include "common/wire.h"

namespace drover {

class ProgramStore {
 public:
  /// Before loadd gives up its privileges. Failures are logged.
  void open(const std::string& path, ProgramRecords& records);
  /// Does nothing unless a record has changed since the last time that it succeeded.
  void save(const ProgramRecords& records);

 private:
  std::string path_;
  OwnedFd file_;
  std::uint64_t saved_changes_ = 0;
  bool has_failed_ = false;
};

}  // namespace drover
