// What mosmon shows, as a grid of characters of any size.
#pragma once

#include <optional>
#include <string>

#include "tools/mosmon/cluster.h"
#include "tools/mosmon/grid.h"
#include "tools/mosmon/menu.h"

namespace drover::mosmon {

enum class Bars : std::uint8_t { kLoad, kMemory };
enum class Shown : std::uint8_t { kNodes, kJobs, kVms };

/// What the user has chosen.
struct Choice {
  Shown shown = Shown::kNodes;
  Bars bars = Bars::kLoad;
  SortBy sort = SortBy::kName;
  bool reversed = false;
  bool with_dead = true;
  JobSort job_sort = JobSort::kCpu;
  bool jobs_reversed = false;
  std::string filter;   ///< only lines with these words
  bool typing = false;  ///< the filter is being typed
  bool help = false;
  int first = 0;     ///< lines of the table above the first one that is shown
  bool keys = true;  ///< say at the bottom which keys there are
  /// The selection stays with this job, wherever its line goes. Without one, or if it is not
  /// listed any more, the job in `selected_line` is selected.
  std::optional<ProcessId> selected;
  int selected_line = 0;
  std::optional<Menu> menu;  ///< shown in place of the jobs
  Notice notice;             ///< shown above the keys
};

struct Frame {
  Grid grid;
  int first = 0;                ///< as in Choice, but not beyond what there is
  int page = 0;                 ///< lines of the table that are shown at a time
  int selected_line = -1;       ///< of the jobs or the menu; -1: none
  const JobRow* job = nullptr;  ///< that is selected; valid until the cluster takes a report
};

/// Draws as much as fits into that many columns and lines: heads and the nodes, or jobs, before
/// events and keys.
Frame draw(const Cluster& cluster, const Choice& choice, int width, int height);

/// Has the next frame start from what this one shows: its first line, and its selection.
void remember(const Frame& frame, Choice& choice);

/// The lines that it takes to show all nodes, or jobs, and the last `events` events.
int full_height(const Cluster& cluster, const Choice& choice, int events);

}  // namespace drover::mosmon
