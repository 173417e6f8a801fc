// mosctl nodes: the membership list, and how its nodes are.
#include <fmt/format.h>

#include <map>

#include "common/cluster/membership.h"
#include "common/local/states.h"
#include "common/personal_files.h"
#include "tools/mosctl/commands.h"
#include "tools/node_json.h"
#include "tools/table.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

/// In the words of people: "alive" and "suspect" are gossip's.
std::string state_of(const Member& member, const Healths& healths) {
  const auto health = healths.find(member.name);
  if (member.revoked) return "revoked";
  if (health == healths.end()) return "member";
  const NodeHealth state = node_health_named(health->second.state());
  if (state == NodeHealth::kAlive) return "up";
  if (state == NodeHealth::kSuspect) return "silent";
  return state == NodeHealth::kDead ? "down" : printable(health->second.state());
}

bool is_heard(const local::Node& node) {
  return node_health_named(node.state()) != NodeHealth::kUnknown;
}

std::optional<std::string> version_of(const Member& member, const Healths& healths) {
  const auto health = healths.find(member.name);
  if (health == healths.end() || member.revoked || health->second.version().empty())
    return std::nullopt;
  return printable(health->second.version());
}

std::optional<std::string> build_of(const Member& member, const Healths& healths) {
  const auto health = healths.find(member.name);
  if (health == healths.end() || member.revoked || health->second.build() == 0) return std::nullopt;
  return fmt::format("{:08x}", health->second.build());
}

/// "12 s ago".
std::string written_age(const local::Node& node) {
  const std::uint64_t seconds = node.age_ms() / 1000;
  if (node.self() || seconds == 0) return "now";
  if (seconds < 120) return fmt::format("{} s ago", seconds);
  if (seconds < 7200) return fmt::format("{} min ago", seconds / 60);
  return fmt::format("{} h ago", seconds / 3600);
}

void show_json(const Membership& list, const Healths& healths) {
  Json nodes = Json::array();
  for (const Member& member : list.members()) {
    const auto health = healths.find(member.name);
    const bool heard = health != healths.end() && !member.revoked && is_heard(health->second);
    const auto version = version_of(member, healths);
    const auto build = build_of(member, healths);
    Json addresses = Json::array();
    for (const NodeAddress& address : member.addresses)
      addresses.push_back({{"host", address.host},
                           {"data_port", address.data_port},
                           {"control_port", address.control_port}});
    nodes.push_back({{"name", member.name},
                     {"zone", member.zone},
                     {"addresses", std::move(addresses)},
                     {"state", member.revoked ? "revoked" : "member"},
                     {"health", state_of(member, healths)},
                     {"load", heard ? Json(sane(health->second.load())) : Json(nullptr)},
                     {"age_ms", heard ? Json(health->second.age_ms()) : Json(nullptr)},
                     {"protocol", heard ? Json{health->second.protocol(), health->second.protocol()}
                                        : Json(nullptr)},
                     {"fingerprint", fingerprint(member.keys)},
                     {"version", version ? Json(*version) : Json(nullptr)},
                     {"build", build ? Json(*build) : Json(nullptr)}});
  }
  print_json({{"cluster", list.cluster()}, {"serial", list.serial()}, {"nodes", std::move(nodes)}});
}

std::string written(const std::vector<NodeAddress>& addresses) {
  std::string text;
  for (const NodeAddress& address : addresses) {
    const bool bracket = address.host.find(':') != std::string::npos;
    text += (text.empty() ? "" : ",") + (bracket ? "[" + address.host + "]" : address.host) + ":" +
            std::to_string(address.data_port);
  }
  return text;
}

void show_table(const Membership& list, const Healths& healths) {
  std::vector<Row> rows = {{"NAME", "ZONE", "ADDRESS", "STATE", "HEARD", "LOAD", "PROTOCOL",
                            "FINGERPRINT", "VERSION", "BUILD"}};
  for (const Member& member : list.members()) {
    const auto health = healths.find(member.name);
    const bool known = health != healths.end() && !member.revoked;
    const bool heard = known && is_heard(health->second);
    const bool present = heard && node_health_named(health->second.state()) != NodeHealth::kDead;
    rows.push_back({member.name, member.zone, written(member.addresses), state_of(member, healths),
                    heard   ? written_age(health->second)
                    : known ? "never"
                            : "-",
                    present ? fmt::format("{:.2f}", sane(health->second.load())) : "-",
                    heard ? std::to_string(health->second.protocol()) : "?",
                    fingerprint(member.keys), version_of(member, healths).value_or("?"),
                    build_of(member, healths).value_or("?")});
  }
  print_table(rows, 4, FirstColumn::kName);
}

}  // namespace

Status print_nodes(const Options& options) {
  if (options.text("members") == "/etc/drover/members" && !has_installed_node())
    return no_cluster();
  DROVER_TRY(const Ed25519PublicKey admin, load_admin_public_key(options.text("admin-key")));
  DROVER_TRY(const Membership list, Membership::load(options.text("members"), admin));
  const auto healths = ask_healths(options);
  const Healths none;
  if (options.yes("json")) {
    show_json(list, healths ? *healths : none);
    return {};
  }
  show_table(list, healths ? *healths : none);
  // The list is the administrator's whether loadd runs or not.
  if (!healths)
    print_error("mosctl", healths.error().within("cannot determine which nodes are up"));
  return {};
}

}  // namespace drover::mosctl
