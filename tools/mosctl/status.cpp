// mosctl status: this node, and the others as it knows them.
#include <fmt/format.h>

#include <cstdio>

#include "common/clock.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/orders.h"
#include "tools/node_json.h"
#include "tools/table.h"

namespace drover::mosctl {
namespace {

/// What both daemons say, or one of them.
struct Picture {
  Result<local::NodeStatus> own;
  Result<std::vector<local::Reply>> known;
  std::string other{};  ///< the node that `own` is of, unless it is this one

  const local::Node* self() const {
    if (known)
      for (const local::Reply& reply : *known)
        for (const local::Node& node : reply.nodes().nodes())
          if (other.empty() ? node.self() : node.node() == other) return &node;
    return nullptr;
  }
};

Json to_json(const local::NodeStatus& own) {
  const std::vector<std::string> warnings(own.warnings().begin(), own.warnings().end());
  Json json = {{"node", own.node()},       {"zone", own.zone()},
               {"version", own.version()}, {"trouble", own.trouble()},
               {"stay", own.stay()},       {"spare", own.spare()},
               {"block", own.blocked()},   {"draining", own.draining()},
               {"jobs", own.jobs()},       {"jobs_away", own.jobs_away()},
               {"guests", own.guests()},   {"guest_cpu_s", own.guest_cpu_ns() / 1e9},
               {"warnings", warnings}};
  if (own.build() != 0) json["build"] = fmt::format("{:08x}", own.build());
  if (own.paused_until_s() != 0) json["paused_until"] = own.paused_until_s();
  if (own.debug()) json["debug"] = true;
  return json;
}

void show_json(const Picture& picture) {
  Json all = picture.own ? to_json(*picture.own) : Json::object();
  if (picture.known) {
    Json nodes = Json::array();
    for (const local::Reply& reply : *picture.known)
      for (const local::Node& node : reply.nodes().nodes()) nodes.push_back(drover::to_json(node));
    if (picture.other.empty()) all["load_source"] = picture.known->front().nodes().load_source();
    all["nodes"] = std::move(nodes);
  }
  print_json(all);
}

std::string policy_words(const local::NodeStatus& own) {
  std::string words = own.stay()    ? "local jobs stay (stay), "
                      : own.spare() ? "local jobs leave whenever possible (spare), "
                                    : "local jobs may leave, ";
  if (own.draining()) return words + "guests are being sent away (expel)";
  if (own.paused_until_s() != 0)
    return words + "no guests until " + local_time(own.paused_until_s(), "%F %R") + " (pause)";
  if (own.is_off_hours()) return words + "no guests at this time (guest-hours)";
  if (own.no_time_namespaces())
    return words + "not accepting guests: this kernel has no time namespaces";
  if (!own.kernel_objection().empty())
    return words + "not accepting guests: this kernel " + printable(own.kernel_objection());
  if (own.spare()) return words + "not accepting guests";
  return words + (own.blocked() ? "not accepting guests (block)" : "accepting guests");
}

void show_own(const local::NodeStatus& own) {
  const std::string build = own.build() != 0 ? fmt::format(", build {:08x}", own.build()) : "";
  std::printf(
      "node    %s, zone %s, Drover %s%s\n", printable(own.node()).c_str(),
      own.zone().empty() ? "unknown: not on the membership list" : printable(own.zone()).c_str(),
      printable(own.version()).c_str(), build.c_str());
  if (!own.trouble().empty()) std::printf("alone   %s\n", printable(own.trouble()).c_str());
  for (const std::string& warning : own.warnings())
    std::printf("warning %s\n", printable(warning).c_str());
  std::printf("policy  %s\n", policy_words(own).c_str());
  if (own.debug()) std::printf("debug   every step of a move is logged (mosctl nodebug)\n");
  std::printf("jobs    %u, of which %u away\n", own.jobs(), own.jobs_away());
  std::printf("guests  %u\n", own.guests());
}

void show_load(const local::Node& self, const std::string& source) {
  std::printf("load    %.2f on %g CPUs of speed %.2f%s\n", self.load(), self.cpus(), self.speed(),
              self.self() ? (", measured by " + source).c_str() : "");
}

/// What a node has said that keeps jobs from coming or going.
std::string flags(const local::Node& node) {
  std::string words;
  for (const auto& [set, word] :
       {std::pair(node.stay(), "stay"), std::pair(node.block(), "block"),
        std::pair(node.draining(), "expel"), std::pair(node.paused(), "pause")})
    if (set) words += (words.empty() ? "" : ",") + std::string(word);
  return words.empty() ? "-" : words;
}

Row row_of(const local::Node& node) {
  const bool heard = node.state() != "unknown";
  const auto number = [&](const char* format, double value) {
    return heard ? fmt::format(fmt::runtime(format), value) : std::string("-");
  };
  return {node.node(),
          node.zone(),
          node.state(),
          flags(node),
          number("{:.2f}", node.load()),
          number("{:g}", node.cpus()),
          number("{:.2f}", node.speed()),
          heard ? size(node.free_bytes()) : "-",
          heard ? std::to_string(node.guests()) : "-",
          heard ? std::to_string(node.jobs_away()) : "-",
          node.self()              ? "this node"
          : node.why_not().empty() ? "yes"
                                   : "no: " + printable(node.why_not())};
}

void show_known(const std::vector<local::Reply>& known) {
  std::vector<Row> rows = {{"NODE", "ZONE", "STATE", "POLICY", "LOAD", "CPUS", "SPEED", "FREE",
                            "GUESTS", "AWAY", "JOBS MAY GO THERE"}};
  for (const local::Reply& reply : known)
    for (const local::Node& node : reply.nodes().nodes()) rows.push_back(row_of(node));
  std::printf("\n");
  print_table(rows, 3, FirstColumn::kName);
}

}  // namespace

Status print_status(const Options& options) {
  DROVER_TRY(const std::vector<OrderedNode> named, OrderedNode::of_operands(options));
  local::Request request;
  request.mutable_status();
  const auto reply = named.front().ask(request);
  const Picture picture{reply ? Result<local::NodeStatus>(reply->status()) : reply.error(),
                        ask_nodes(options), named.front().is_local() ? "" : named.front().name()};
  if (!picture.own && !picture.known) return picture.own.error();
  if (options.yes("json")) {
    show_json(picture);
  } else {
    if (picture.own) show_own(*picture.own);
    if (const local::Node* self = picture.self())
      show_load(*self, picture.known->front().nodes().load_source());
    if (picture.known) show_known(*picture.known);
  }
  // What one of them did not say is an error all the same.
  if (!picture.own) return picture.own.error();
  if (!picture.known) return picture.known.error();
  return {};
}

}  // namespace drover::mosctl
