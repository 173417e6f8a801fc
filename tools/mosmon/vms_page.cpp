#include <fmt/format.h>

#include "common/text.h"
#include "tools/mosmon/page.h"
#include "tools/table.h"

namespace drover::mosmon {
namespace {

Row row_of(const local::VmHost& host, const local::VmStatus& status) {
  const bool leads = host.node() == status.leader() && !status.advises_only();
  const bool is_known = host.cpus() > 0;
  return {host.node(),
          is_known ? fmt::format("{:.4g}", host.cpus()) : "-",
          is_known ? fmt::format("{:.2f}", host.load()) : "-",
          "",
          "",
          host.why_not().empty() && leads ? "orders the migrations" : host.why_not()};
}

Row row_of(const local::Vm& vm) {
  return {"  " + vm.name(),
          std::to_string(vm.vcpus()),
          vm.running() ? fmt::format("{:.2f}", vm.load()) : "paused",
          fmt::format("{:.2f}", vm.cpu()),
          size(vm.memory_bytes()),
          vm.named() || !vm.note().empty() ? vm.note() : "not named by the option vm"};
}

void add_rows(const local::VmStatus& status, const std::string& filter, std::vector<Row>& rows) {
  for (const local::VmHost& host : status.hosts()) {
    rows.push_back(row_of(host, status));
    for (const local::Vm& vm : status.vms())
      if (vm.host() == host.node() && has_words(vm.name() + " " + vm.host(), filter))
        rows.push_back(row_of(vm));
  }
}

}  // namespace

Page vms_page(const Cluster& cluster, const Choice& choice) {
  Page page;
  std::vector<Row> rows = {{"HOST/VM", "CPUS", "LOAD", "GETS", "MEM", "STATE"}};
  if (cluster.vms())
    add_rows(*cluster.vms(), choice.filter, rows);
  else
    page.nothing = cluster.vms().error().message();
  // The names are put in front when the width is known, so that a long one hides no column.
  std::vector<std::string> names;
  std::size_t longest = 0;
  for (Row& row : rows) {
    names.push_back(printable(std::exchange(row.front(), "")));
    longest = std::max(longest, display_width(names.back()));
  }
  const auto table = split_words(format_table(rows, 0, FirstColumn::kName), "\n");
  const auto draw_row = [names, table, longest](Grid& grid, int y, std::size_t row) {
    const int width = std::min(static_cast<int>(longest), grid.width() / 4);
    const Style style = names[row].starts_with(' ') ? Style::kPlain : Style::kStrong;
    grid.put(0, y, cut(names[row], width), style);
    grid.put(width, y, cut(table[row], grid.width() - width), style);
  };
  page.count = static_cast<int>(table.size()) - 1;
  page.draw_heads = [draw_row](Grid& grid, int y) {
    draw_row(grid, y, 0);
    grid.shade(y, Style::kTitle);
  };
  page.draw_line = [draw_row](Grid& grid, int y, int line) {
    draw_row(grid, y, static_cast<std::size_t>(line) + 1);
  };
  page.keys = "v nodes  p jobs  / filter";
  return page;
}

}  // namespace drover::mosmon
