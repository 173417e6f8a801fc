// A page of mosmon's: a table of which as many lines are shown as fit.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "tools/mosmon/cluster.h"
#include "tools/mosmon/frame.h"

namespace drover::mosmon {

struct Page {
  int count = 0;                ///< lines of the table
  int selected = -1;            ///< the line that keys act on, if there is one
  const JobRow* job = nullptr;  ///< in that line
  std::function<void(Grid&, int y)> draw_heads;
  std::function<void(Grid&, int y, int line)> draw_line;
  std::string nothing;  ///< said in place of the lines if there are none
  std::string keys;     ///< those that are the page's own
};

Page nodes_page(const Cluster& cluster, const Choice& choice, int width);
Page jobs_page(const Cluster& cluster, const Choice& choice, int width);
Page vms_page(const Cluster& cluster, const Choice& choice);
Page menu_page(const Menu& menu);

/// Hours, minutes and seconds of the day.
std::string clock_time(WallTime when);
/// Made printable() and cut to `width` columns, with a ~ where something is missing.
std::string cut(std::string_view text, int width);

}  // namespace drover::mosmon
