#include "tools/mosmon/frame.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <ctime>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/local/states.h"
#include "tools/mosmon/page.h"
#include "tools/node_json.h"
#include "tools/terminal_text.h"

namespace drover::mosmon {
namespace {

constexpr double kGigabyte = 1024.0 * 1024 * 1024;

/// A number with as many decimals, up to two, as fit into `width`; one that does not fit at all is
/// the largest that does.
std::string figure(double value, int width) {
  for (int decimals = 2; decimals >= 0; --decimals) {
    std::string text = fmt::format("{:.{}f}", sane(value), decimals);
    if (text.size() <= static_cast<std::size_t>(width)) return text;
  }
  return std::string(static_cast<std::size_t>(width), '9');
}

/// The same without decimals that say nothing: "4", but "0.45".
std::string short_figure(double value, int width) {
  std::string text = fmt::format("{:.3g}", sane(value));
  return text.size() <= static_cast<std::size_t>(width) ? text : figure(value, width);
}

std::string percent(double share) {
  return fmt::format("{:.0f}%", std::min(sane(share), 1.0) * 100);
}

std::string age(const local::Node& node) {
  const std::uint64_t seconds = node.age_ms() / 1000;
  if (seconds < 100) return fmt::format("{}s", seconds);
  if (seconds < 6000) return fmt::format("{}m", seconds / 60);
  return fmt::format("{}h", std::min<std::uint64_t>(seconds / 3600, 9999));
}

/// What is special about a node, the most important first.
std::string condition(const local::Node& node) {
  std::string text;
  const auto add = [&](const std::string& words) { text += (text.empty() ? "" : " ") + words; };
  if (node_health_named(node.state()) == NodeHealth::kSuspect)
    add("suspect " + age(node));
  else if (node_health_named(node.state()) == NodeHealth::kDead)
    add("dead " + age(node));
  else if (node_health_named(node.state()) != NodeHealth::kAlive)
    add(plain_words(node.state()));
  if (!is_up(node)) return text;
  if (node.draining()) add("drains");
  if (node.block() && !node.draining()) add(node.paused() ? "paused" : "block");
  if (node.stay()) add("stay");
  return text;
}

/// A column of figures. It is there if the frame is at least `from` columns wide.
struct Column {
  const char* title;
  int width;
  int from;
  std::string (*text)(const local::Node& node);
};

constexpr Column kFigures[] = {
    {"LOAD", 5, 24, [](const local::Node& n) { return figure(n.load(), 5); }},
    {"CPUS", 4, 72, [](const local::Node& n) { return short_figure(n.cpus(), 4); }},
    {"SPEED", 5, 64, [](const local::Node& n) { return figure(n.speed(), 5); }},
    {"MEM", 4, 48, [](const local::Node& n) { return percent(memory_used(n)); }},
    {"GB", 5, 100, [](const local::Node& n) { return figure(n.total_bytes() / kGigabyte, 5); }},
    {"GUESTS", 6, 56, [](const local::Node& n) { return std::to_string(n.guests()); }},
    {"AWAY", 5, 72, [](const local::Node& n) { return std::to_string(n.jobs_away()); }},
    {"WAIT", 4, 110, [](const local::Node& n) { return percent(n.pressure_cpu()); }},
    {"SWAP", 4, 110, [](const local::Node& n) { return percent(n.pressure_memory()); }},
    {"STEAL", 5, 110, [](const local::Node& n) { return percent(n.steal()); }},
};

/// Where the parts of a node's line are.
struct Lines {
  int name = 0;       // width
  int bar = 0;        // width with its brackets, 0: none
  int condition = 0;  // width, 0: none
  std::vector<const Column*> figures;
};

Lines arrange(const Cluster& cluster, int width) {
  Lines lines;
  int longest = 4;
  for (const NodeRow& row : cluster.nodes())
    longest =
        std::max(longest, static_cast<int>(std::min<std::size_t>(row.node.node().size(), 64)));
  lines.name = std::min(longest, std::max(width / 4, 8));
  if (width >= 36) lines.condition = width < 80 ? 8 : width < 110 ? 15 : width / 5;
  int rest = width - lines.name - (lines.condition > 0 ? lines.condition + 1 : 0);
  for (const Column& column : kFigures) {
    if (width < column.from) continue;
    lines.figures.push_back(&column);
    rest -= column.width + 1;
  }
  lines.bar = rest - 1 >= 5 ? rest - 1 : 0;
  return lines;
}

/// The load by speed that fills a bar: the same for all nodes, and bounded, so that one that claims
/// a million does not make the others look idle.
double bar_scale(const Cluster& cluster) {
  double highest = 0;
  for (const NodeRow& row : cluster.nodes())
    if (is_up(row.node)) highest = std::max(highest, load_by_speed(row.node));
  double scale = 1;
  while (scale < highest && scale < 16) scale *= 2;
  return scale;
}

void draw_bar(Grid& grid, int x, int y, int width, const local::Node& node, Bars bars,
              double scale) {
  const int inside = width - 2;
  const auto length = [&](double share) {
    return static_cast<int>(std::lround(std::clamp(share, 0.0, 1.0) * inside));
  };
  grid.put(x, y, "[");
  grid.put(x + width - 1, y, "]");
  if (bars == Bars::kMemory) {
    grid.put(x + 1, y, std::string(static_cast<std::size_t>(length(memory_used(node))), '|'),
             Style::kMemory);
    return;
  }
  const int all = length(load_by_speed(node) / scale);
  const double load = sane(node.load());
  const double guests = load > 0 ? std::min(sane(node.guest_load()) / load, 1.0) : 0;
  const int foreign = static_cast<int>(std::lround(guests * all));
  const int next = grid.put(x + 1, y, std::string(static_cast<std::size_t>(all - foreign), '|'),
                            Style::kOwnLoad);
  grid.put(next, y, std::string(static_cast<std::size_t>(foreign), '#'), Style::kGuestLoad);
}

void draw_heads(Grid& grid, int y, const Lines& lines, Bars bars, double scale) {
  grid.put(0, y, "NODE");
  int x = lines.name + 1;
  if (lines.bar > 0) {
    const bool memory = bars == Bars::kMemory;
    const std::string full = memory ? "100%" : fmt::format("{:.0f}", scale);
    grid.put(x, y, cut(memory ? "MEMORY" : "LOAD BY SPEED", lines.bar - 3));
    grid.put(x + lines.bar - static_cast<int>(full.size()), y, full);
    x += lines.bar + 1;
  }
  for (const Column* column : lines.figures) {
    grid.put(x, y, fmt::format("{:>{}}", column->title, column->width));
    x += column->width + 1;
  }
  if (lines.condition > 0) grid.put(x, y, "STATE");
  grid.shade(y, Style::kTitle);
}

void draw_node(Grid& grid, int y, const Lines& lines, const NodeRow& row, Bars bars, double scale) {
  const local::Node& node = row.node;
  const bool up = is_up(node);
  const Style style = !up ? Style::kDim : Style::kPlain;
  grid.put(0, y, cut(plain_words(node.node()), lines.name), node.self() ? Style::kStrong : style);
  int x = lines.name + 1;
  if (lines.bar > 0) {
    if (up) draw_bar(grid, x, y, lines.bar, node, bars, scale);
    x += lines.bar + 1;
  }
  for (const Column* column : lines.figures) {
    const std::string_view title = column->title;
    const bool changed =
        (title == "GUESTS" && row.guests_changed) || (title == "AWAY" && row.away_changed);
    const std::string text = up ? cut(column->text(node), column->width) : "-";
    grid.put(x, y, fmt::format("{:>{}}", text, column->width), changed ? Style::kStrong : style);
    x += column->width + 1;
  }
  if (lines.condition == 0) return;
  std::string words = condition(node);
  if (lines.condition > 20 && up && !node.why_not().empty())
    words += (words.empty() ? "" : ": ") + plain_words(node.why_not());
  else if (up && !node.why_not().empty() && !node.block() && !node.draining())
    words += words.empty() ? "closed" : " closed";
  grid.put(x, y, cut(words, lines.condition),
           node_health_named(node.state()) == NodeHealth::kAlive ? style : Style::kBad);
}

std::string summary(const Cluster& cluster) {
  double load = 0;
  double cpus = 0;
  std::uint64_t guests = 0;
  std::size_t up = 0;
  for (const NodeRow& row : cluster.nodes()) {
    if (!is_up(row.node)) continue;
    ++up;
    load += sane(row.node.load());
    cpus += sane(row.node.cpus());
    guests += row.node.guests();
  }
  const std::size_t all = cluster.nodes().size();
  std::string nodes = fmt::format("{} node{}", all, all == 1 ? "" : "s");
  if (up != all) nodes += fmt::format(", {} up", up);
  const std::string self = cluster.self().empty() ? "" : plain_words(cluster.self()) + ": ";
  return fmt::format("{}{}, load {:.1f} on {:.0f} CPUs, {} guest{}", self, nodes,
                     std::min(load, 1e6), std::min(cpus, 1e6), guests, guests == 1 ? "" : "s");
}

void draw_events(Grid& grid, int y, int count, const Cluster& cluster) {
  const auto& events = cluster.events();
  const std::size_t shown = std::min(events.size(), static_cast<std::size_t>(count));
  for (std::size_t i = events.size() - shown; i < events.size(); ++i, ++y) {
    const int x = grid.put(0, y, clock_time(events[i].when) + " ");
    grid.put(x, y, cut(events[i].text, grid.width() - x),
             events[i].bad ? Style::kBad : Style::kPlain);
  }
}

constexpr std::string_view kHelp[] = {
    "p Tab    switch between the nodes and this node's jobs (where, since when, why)",
    "v        switch between the nodes and the virtual machines of vmbalanced",
    "/ F4     filter: show only lines with the text you type; Esc clears it",
    "s F6     sort by the next column;  P  by load or CPU time;  M  by memory",
    "r I      reverse the sort order",
    "l        bars show the load: runnable threads per CPU, scaled by speed;",
    "         | own processes, # guests; equal bars mean a balanced cluster",
    "m        bars show the memory in use",
    "d        hide or show nodes that are not up",
    "arrows, PgUp, PgDn, Home, End  scroll, or select a job",
    "m        on the jobs page: move the selected job to a node, or home",
    "k F9     on the jobs page: send a signal to the selected job",
    "h ? F1   this help; any key closes it",
    "q F10    quit",
    "",
    "LOAD running and runnable threads; SPEED relative to a reference machine;",
    "GUESTS processes of other nodes; AWAY own jobs running elsewhere.",
    "STATE stay: its jobs stay there; block: it does not accept guests;",
    "      drains: its guests are leaving; suspect, dead: it is unreachable;",
    "      closed: this node's jobs cannot go there (mosctl status says why).",
};

Frame draw_help(int width, int height) {
  Frame frame{Grid(width, height)};
  frame.grid.put(0, 0, "mosmon " DROVER_VERSION ": keys");
  frame.grid.shade(0, Style::kTitle);
  int y = 1;
  for (const std::string_view line : kHelp) frame.grid.put(0, y++, line);
  return frame;
}

/// How the lines of a frame are shared out.
struct Shares {
  bool heads = false;
  bool keys = false;
  int trouble = 0;
  int nodes = 0;
  int events = 0;  // with the head above them
};

Shares share_out(int height, int nodes, std::size_t events, bool trouble, bool keys) {
  Shares shares;
  shares.trouble = trouble && height >= 2 ? 1 : 0;
  int rest = height - 1 - shares.trouble;
  shares.heads = rest >= 2;
  if (shares.heads) --rest;
  shares.keys = keys && rest >= 4;
  if (shares.keys) --rest;
  rest = std::max(rest, 0);
  // Events get a quarter, and what the nodes leave.
  const int wanted = events == 0 ? 0 : static_cast<int>(events) + 1;
  const int room = std::max(rest - nodes, rest >= 8 ? rest / 4 : 0);
  shares.events = std::min(wanted, room);
  if (shares.events < 2) shares.events = 0;
  shares.nodes = rest - shares.events;
  return shares;
}

Page page_of(const Cluster& cluster, const Choice& choice, int width) {
  if (choice.menu) return menu_page(*choice.menu);
  if (choice.shown == Shown::kVms) return vms_page(cluster, choice);
  return choice.shown == Shown::kJobs ? jobs_page(cluster, choice, width)
                                      : nodes_page(cluster, choice, width);
}

std::string bottom_line(const Choice& choice, const Page& page) {
  if (choice.menu) return page.keys;
  if (choice.typing) return "filter: " + choice.filter + "_  (Enter: apply, Esc: clear)";
  const std::string filter = choice.filter.empty() ? "" : "only " + choice.filter + " (Esc: all)  ";
  return filter + "q quit  h help  " + page.keys;
}

/// The reason for a refusal is at the end of a notice, so it gets several lines if there is room.
std::vector<std::string> notice_lines(const Notice& notice, int width, int height) {
  const auto most = static_cast<std::size_t>(height < 3 ? 0 : std::clamp(height / 6, 1, 4));
  const std::string plain = printable(notice.text);
  std::vector<std::string> parts;
  for (std::string_view rest = plain; !rest.empty() && parts.size() < most;) {
    std::string_view part = first_columns(rest, static_cast<std::size_t>(std::max(width, 0)));
    if (const std::size_t blank = part.rfind(' '); part != rest && blank != std::string_view::npos)
      part = part.substr(0, blank + 1);
    parts.push_back(cut(parts.size() + 1 == most ? rest : part, width));
    rest.remove_prefix(part.size());
  }
  return parts;
}

/// The first of `shown` lines: `wanted`, or the nearest with which the selected one is among them.
int first_shown(const Page& page, int wanted, int shown) {
  if (page.selected >= 0 && shown > 0)
    wanted = std::clamp(wanted, page.selected - shown + 1, page.selected);
  return std::clamp(wanted, 0, std::max(page.count - shown, 0));
}

}  // namespace

std::string clock_time(WallTime when) {
  return local_time(std::chrono::system_clock::to_time_t(when), "%T");
}

std::string cut(std::string_view text, int width) {
  if (width <= 0) return "";
  const auto most = static_cast<std::size_t>(width);
  std::string plain = printable(text);
  if (display_width(plain) <= most) return plain;
  return std::string(first_columns(plain, most - 1)) + '~';
}

Page nodes_page(const Cluster& cluster, const Choice& choice, int width) {
  const auto rows = cluster.sorted(choice.sort, choice.reversed, choice.with_dead, choice.filter);
  const Lines lines = arrange(cluster, width);
  const double scale = bar_scale(cluster);
  Page page;
  page.count = static_cast<int>(rows.size());
  page.draw_heads = [=, bars = choice.bars](Grid& grid, int y) {
    draw_heads(grid, y, lines, bars, scale);
  };
  page.draw_line = [=, bars = choice.bars](Grid& grid, int y, int line) {
    draw_node(grid, y, lines, *rows[static_cast<std::size_t>(line)], bars, scale);
  };
  if (!choice.filter.empty()) page.nothing = "no node matches \"" + choice.filter + "\"";
  page.keys = fmt::format("p jobs  / filter  s sort: {}{}  l load  m memory",
                          sort_name(choice.sort), choice.reversed ? ", reversed" : "");
  if (cluster.vms()) page.keys += "  v VMs";
  return page;
}

Frame draw(const Cluster& cluster, const Choice& choice, int width, int height) {
  if (choice.help) return draw_help(width, height);
  const Page page = page_of(cluster, choice, width);
  const int count = page.count;
  const std::vector<std::string> notice = notice_lines(choice.notice, width, height);
  const Shares shares = share_out(height - static_cast<int>(notice.size()), count,
                                  cluster.events().size(), !cluster.trouble().empty(), choice.keys);
  Frame frame{Grid(width, height)};
  Grid& grid = frame.grid;
  frame.page = shares.nodes;
  frame.first = first_shown(page, choice.menu ? choice.menu->first : choice.first, shares.nodes);
  frame.selected_line = page.selected;
  frame.job = page.job;

  grid.put(0, 0, summary(cluster));
  const std::string now = clock_time(cluster.asked());
  if (width >= 72) grid.put(width - static_cast<int>(now.size()), 0, now);
  int y = 1;
  if (shares.trouble > 0)
    grid.put(
        0, y++,
        cut("no update since " + clock_time(cluster.told()) + ": " + plain_words(cluster.trouble()),
            width),
        Style::kBad);
  if (shares.heads) page.draw_heads(grid, y++);
  const int end = std::min(count, frame.first + shares.nodes);
  for (int i = frame.first; i < end; ++i) page.draw_line(grid, y + i - frame.first, i);
  if (page.selected >= frame.first && page.selected < end)
    grid.shade(y + page.selected - frame.first, Style::kSelected);
  if (count == 0 && shares.nodes > 0) grid.put(0, y, cut(page.nothing, width), Style::kDim);
  y += shares.nodes;
  if (shares.events > 0) {
    grid.put(0, y, "TIME     WHAT HAPPENED");
    grid.shade(y, Style::kTitle);
    draw_events(grid, y + 1, shares.events - 1, cluster);
    y += shares.events;
  }
  for (const std::string& line : notice)
    grid.put(0, y++, line, choice.notice.bad ? Style::kBad : Style::kStrong);
  if (shares.keys) {
    std::string keys = bottom_line(choice, page);
    if (count > shares.nodes)
      keys = fmt::format("{}-{} of {}  {}", frame.first + 1, end, count, keys);
    grid.put(0, y, cut(keys, width));
    grid.shade(y, Style::kTitle);
  }
  return frame;
}

void remember(const Frame& frame, Choice& choice) {
  if (choice.help) return;
  (choice.menu ? choice.menu->first : choice.first) = frame.first;
  if (frame.job == nullptr) return;
  choice.selected = frame.job->process;
  choice.selected_line = frame.selected_line;
}

int full_height(const Cluster& cluster, const Choice& choice, int events) {
  const int lines =
      std::max(page_of(cluster, choice, 80).count, choice.shown != Shown::kNodes ? 1 : 0);
  const int shown = std::min(events, static_cast<int>(cluster.events().size()));
  return 2 + (cluster.trouble().empty() ? 0 : 1) + lines + (shown > 0 ? shown + 1 : 0);
}

}  // namespace drover::mosmon
