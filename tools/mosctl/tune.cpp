// mosctl tune, speed: what loadd goes by.
#include <fmt/format.h>

#include <cmath>

#include "common/text.h"
#include "tools/mosctl/commands.h"
#include "tools/table.h"

namespace drover::mosctl {
namespace {

Result<double> parse_value(const std::string& text) {
  const double value = parse_number<double>(text).value_or(NAN);
  if (!std::isfinite(value)) return invalid_input(text + ": not a number");
  return value;
}

/// The settings that the operands NAME=VALUE ask for.
Result<local::Request> requested(const Options& options) {
  local::Request request;
  auto& set = *request.mutable_tune()->mutable_set();
  for (std::size_t i = 1; i < options.operands().size(); ++i) {
    const std::string& operand = options.operands()[i];
    const std::size_t equals = operand.find('=');
    if (equals == std::string::npos || equals == 0)
      return invalid_input(operand + ": not of the form NAME=VALUE");
    const std::string name = operand.substr(0, equals);
    const auto value = parse_value(operand.substr(equals + 1));
    if (!value) return value.error().within(name);
    set[name] = *value;
  }
  return request;
}

std::string number(double value) { return fmt::format("{:g}", value); }

void show(const std::vector<local::Setting>& settings, bool json) {
  Json list = Json::array();
  std::vector<Row> rows = {{"NAME", "VALUE", "LEAST", "MOST", "MEANING"}};
  for (const local::Setting& setting : settings) {
    list.push_back({{"name", setting.name()},
                    {"value", setting.value()},
                    {"least", setting.least()},
                    {"most", setting.most()},
                    {"help", setting.help()}});
    rows.push_back({setting.name(), number(setting.value()), number(setting.least()),
                    number(setting.most()), setting.help()});
  }
  if (json)
    print_json(list);
  else
    print_table(rows, 0, FirstColumn::kName);
}

}  // namespace

Status tune(const Options& options) {
  DROVER_TRY(const local::Request request, requested(options));
  DROVER_TRY(const local::Reply reply, ask(options, kLoadd, request));
  const auto& changed = request.tune().set();
  std::vector<local::Setting> shown;
  for (const local::Setting& setting : reply.settings().settings())
    if (changed.empty() || changed.count(setting.name())) shown.push_back(setting);
  show(shown, options.yes("json"));
  return {};
}

Status speed(const Options& options) {
  const std::string& text = options.operands()[1];
  DROVER_TRY(const double value, parse_value(text));
  local::Request request;
  request.mutable_set_policy()->set_speed(value);
  DROVER_CHECK(ask(options, kMigrated, request));
  return {};
}

}  // namespace drover::mosctl
