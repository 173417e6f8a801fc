#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "tools/mosmon/page.h"
#include "tools/terminal_text.h"

namespace drover::mosmon {
namespace {

using std::chrono::hours;

/// "14:03:22", or "Dec 22" of one that has been there for longer than a day.
std::string since(WallTime when, WallTime now) {
  if (when == WallTime{}) return "-";
  if (now - when < hours(24)) return clock_time(when);
  return local_time(std::chrono::system_clock::to_time_t(when), "%b %e");
}

/// Minutes and seconds, as in top(1).
std::string written(std::chrono::nanoseconds time) {
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(time).count();
  return fmt::format("{}:{:02}", seconds / 60, seconds % 60);
}

/// PID, SINCE, CPU TIME, and the blanks between all columns.
constexpr int kFixedJobColumns = 29;

/// Where the columns are; what is behind the frame's edge is not seen.
struct Columns {
  int user = 0;
  int where = 0;
  int command = 0;
};

Columns columns_for(const Cluster& cluster, int width) {
  std::size_t where = 5;
  std::size_t user = 4;
  std::size_t command = 0;
  for (const JobRow& row : cluster.jobs()) {
    where = std::max(where, display_width(row.job.where()));
    user = std::max(user, display_width(row.user));
    command = std::max(command, display_width(row.command));
  }
  const auto most = static_cast<std::size_t>(std::max(width / 10, 8));
  Columns columns{static_cast<int>(std::min(user, most)), static_cast<int>(std::min(where, most))};
  // Arguments tell jobs apart: they get up to two thirds of the rest, and WHY THERE what they
  // leave.
  const int rest = width - kFixedJobColumns - columns.user - columns.where;
  columns.command =
      std::max(std::min(static_cast<int>(command), rest * 2 / 3), width < 100 ? 12 : 15);
  return columns;
}

/// The text in a column of that width, and the blank behind it.
std::string in_column(std::string_view text, int width) {
  const std::string shown = cut(text, width);
  return shown + padding(shown, static_cast<std::size_t>(width) + 1);
}

void draw_line(Grid& grid, int y, const Columns& columns, const std::vector<std::string>& words,
               Style where, Style style) {
  int x = grid.put(0, y, fmt::format("{:>7} ", words[0]), style);
  x = grid.put(x, y, in_column(words[1], columns.user), style);
  x = grid.put(x, y, in_column(words[2], columns.where), where);
  x = grid.put(x, y, fmt::format("{:<8} {:>8} ", words[3], words[4]), style);
  x = grid.put(x, y, in_column(words[5], columns.command), style);
  grid.put(x, y, cut(words[6], grid.width() - x), style);
}

/// `rows` must not be empty.
int line_of_selection(const std::vector<const JobRow*>& rows, const Choice& choice) {
  const auto found = std::ranges::find_if(
      rows, [&](const JobRow* row) { return row->process == choice.selected; });
  if (found != rows.end()) return static_cast<int>(found - rows.begin());
  return std::clamp(choice.selected_line, 0, static_cast<int>(rows.size()) - 1);
}

std::string nothing_to_show(const Cluster& cluster, const Choice& choice) {
  if (!cluster.migrated_trouble().empty())
    return "cannot list jobs: " + plain_words(cluster.migrated_trouble());
  if (!cluster.jobs_told()) return "";  // yet
  if (!cluster.jobs().empty()) return "no job matches \"" + choice.filter + "\"";
  return "you have no jobs on this node (root sees all); start one with mosrun";
}

}  // namespace

Page jobs_page(const Cluster& cluster, const Choice& choice, int width) {
  const auto rows = sorted(cluster.jobs(), choice.job_sort, choice.jobs_reversed, choice.filter);
  const Columns columns = columns_for(cluster, width);
  Page page;
  page.count = static_cast<int>(rows.size());
  if (choice.keys && !rows.empty()) {
    page.selected = line_of_selection(rows, choice);
    page.job = rows[static_cast<std::size_t>(page.selected)];
  }
  page.draw_heads = [columns](Grid& grid, int y) {
    draw_line(grid, y, columns,
              {"PID", "USER", "WHERE", "SINCE", "CPU TIME", "COMMAND", "WHY THERE"}, Style::kTitle,
              Style::kTitle);
    grid.shade(y, Style::kTitle);
  };
  page.draw_line = [columns, rows, now = cluster.asked()](Grid& grid, int y, int line) {
    const JobRow& row = *rows[static_cast<std::size_t>(line)];
    const bool away = row.job.where() != row.job.home();
    draw_line(grid, y, columns,
              {std::to_string(row.job.pid()), row.user, plain_words(row.job.where()),
               since(row.since, now), written(cpu_time(row.job)), row.command, row.why},
              away ? Style::kGuestLoad : Style::kPlain, Style::kPlain);
  };
  page.nothing = nothing_to_show(cluster, choice);
  page.keys = fmt::format("p nodes  m move  k signal  / filter  s sort: {}{}",
                          sort_name(choice.job_sort), choice.jobs_reversed ? ", reversed" : "");
  return page;
}

}  // namespace drover::mosmon
