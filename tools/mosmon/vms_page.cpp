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
          vm.named() ? vm.note() : "not named by the option vm"};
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
  const auto table = split_words(format_table(rows, 0, FirstColumn::kName), "\n");
  page.count = static_cast<int>(table.size()) - 1;
  page.draw_heads = [heads = table.front()](Grid& grid, int y) {
    grid.put(0, y, heads);
    grid.shade(y, Style::kTitle);
  };
  page.draw_line = [table](Grid& grid, int y, int line) {
    const std::string& text = table[static_cast<std::size_t>(line) + 1];
    grid.put(0, y, cut(text, grid.width()), text.starts_with(' ') ? Style::kPlain : Style::kStrong);
  };
  page.keys = "v nodes  p jobs  / filter";
  return page;
}

}  // namespace drover::mosmon
