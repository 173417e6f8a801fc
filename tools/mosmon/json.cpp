#include "tools/mosmon/json.h"

#include "common/foreign_words.h"
#include "tools/node_json.h"
#include "tools/vm_json.h"

namespace drover::mosmon {
namespace {

Json in_json(const local::Node& node) {
  Json json = drover::to_json(node);
  json["load_by_speed"] = load_by_speed(node);
  return json;
}

Json to_json(const local::Move& move) {
  return {{"id", move.id()},
          {"when_ms", move.when_ms()},
          {"command", whole_characters(move.command())},
          {"pid", move.pid()},
          {"uid", move.uid()},
          {"from", move.from()},
          {"to", move.to()},
          {"reason", move.reason()},
          {"bytes", move.bytes()},
          {"freeze_ns", move.freeze_ns()},
          {"duration_ns", move.duration_ns()},
          {"error", move.error()}};
}

}  // namespace

std::string to_json(const Report& report) {
  Json nodes = Json::array();
  if (report.nodes)
    for (const local::Node& node : report.nodes->nodes()) nodes.push_back(in_json(node));
  Json moves = Json::array();
  for (const local::Move& move : report.moves) moves.push_back(to_json(move));
  Json all = {{"load_source", report.nodes ? report.nodes->load_source() : ""},
              {"nodes", std::move(nodes)},
              {"moves", std::move(moves)},
              {"moves_unknown", report.migrated_trouble}};
  if (report.vms) all["vm_balancing"] = vm_status_json(*report.vms);
  return format_json(all);
}

}  // namespace drover::mosmon
