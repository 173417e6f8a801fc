// Whether a file still has what the lost body has read from it. Its ctime does not tell: a
// directory above it may have been replaced, or another process may write through a mapping.
#pragma once

#include "migrate/guest/rerun/recorded_run.h"
#include "migrate/guest/rerun/settled_process.h"

namespace drover {

struct ReadCheck {
  std::string path;
  std::uint64_t offset = 0;  ///< before the first step
  std::vector<std::size_t> steps;
  std::optional<std::uint64_t> end = {};  ///< the offset after the last step

  /// Has P open the file, repeat the reads and seeks among the steps, and close it.
  Result<bool> holds(const RecordedRun& run, SettledProcess& process, StoredJournal& journal) const;
};

}  // namespace drover
