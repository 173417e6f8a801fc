// mosctl key, init, add, revoke: who belongs to the cluster.
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>
#include <thread>

#include "common/names.h"
#include "tools/mosctl/cluster_files.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/own_line.h"

namespace drover::mosctl {
namespace {

bool exists(const std::string& path) {
  struct stat status {};
  return ::lstat(path.c_str(), &status) == 0;
}

void print_change(const Options& options, const char* verb, const Membership& list,
                  const std::string& name) {
  std::printf("%s %s (%s): %s, serial %llu\n", verb, name.c_str(),
              fingerprint(list.find(name)->keys).c_str(), options.text("members").c_str(),
              static_cast<unsigned long long>(list.serial()));
}

Status start_services(const Options& options) {
  constexpr std::chrono::seconds kAnswerWithin{30};
  constexpr std::chrono::milliseconds kAskEvery{100};
  std::fflush(stdout);
  if (std::system("systemctl --quiet enable --now migrated loadd drover-drain") != 0)
    return refusal("the cluster was created, but its services did not start: run mosctl check");
  const auto deadline = std::chrono::steady_clock::now() + kAnswerWithin;
  while (!ask_status(options) || !ask_nodes(options)) {
    if (std::chrono::steady_clock::now() > deadline)
      return unreachable("the cluster was created, but its daemons are down: run mosctl check");
    std::this_thread::sleep_for(kAskEvery);
  }
  std::puts("started migrated, loadd and drover-drain");
  return {};
}

/// The list has the node's keys, so the node need not be asked for its key line.
Status change_addresses(const Options& options, const std::string& name) {
  DROVER_TRY(const std::vector<std::string> hosts, given_hosts(options));
  const auto port = [&](const char* key, std::uint16_t listed) {
    return options.on_command_line(key) ? options.port(key) : listed;
  };
  const auto change = [&](Membership& list) -> Status {
    const Member* member = list.active(name);
    if (member == nullptr) return invalid_input(name + ": not a member");
    const NodeAddress& listed = member->addresses.front();
    NodeKeyLine line{name, member->keys, member->zone, {}};
    for (const std::string& host : hosts)
      line.addresses.push_back(
          {host, port("data-port", listed.data_port), port("control-port", listed.control_port)});
    return list.add(line);
  };
  DROVER_TRY(const Membership list, change_list(options, change));
  print_change(options, "changed", list, name);
  return {};
}

}  // namespace

Status print_key(const Options& options) {
  DROVER_TRY(const NodeKeyLine line, own_line(options));
  std::printf("%s\n", format_node_key(line).c_str());
  return {};
}

Status init(const Options& options) {
  const std::string& members = options.text("members");
  const std::string& public_path = options.text("admin-key");
  const std::string key_path = admin_key_path(options);
  if (options.yes("start") && !exists("/run/systemd/system"))  // sd_booted(3)
    return refusal("--start: systemd is not running");
  DROVER_CHECK(make_private_directory(options.text("admin-dir")));
  DROVER_TRY(const OwnedFd lock, lock_directory(options.text("admin-dir")));
  if (exists(members)) return refusal(members + ": exists: this node is already in a cluster");
  if (exists(serial_path(options)))
    return refusal(members + ": missing, but " + serial_path(options) +
                   " shows that a cluster exists: restore the list, or remove " +
                   options.text("admin-dir") + " to start over");
  DROVER_TRY(const NodeKeyLine line, own_line(options));
  // A key without a list is what an init that was interrupted left.
  DROVER_TRY(const Ed25519Key admin,
             exists(key_path) ? load_signing_key(key_path) : create_signing_key(key_path));
  if (exists(public_path)) {
    DROVER_TRY(const Ed25519PublicKey trusted, load_admin_public_key(public_path));
    if (trusted != admin.public_key())
      return refusal(public_path + ": exists: this node trusts another administrator");
  }
  DROVER_TRY(Membership list, Membership::create());
  DROVER_CHECK(list.add(line));
  DROVER_CHECK(make_directories(parent_of(public_path), 0755));
  DROVER_CHECK(make_directories(parent_of(members), 0755));
  DROVER_CHECK(store_admin_public_key(public_path, admin.public_key()));
  DROVER_CHECK(publish(options, list, admin));
  std::printf("cluster %s with node %s: %s, serial %llu\n", list.cluster().c_str(),
              line.name.c_str(), members.c_str(), static_cast<unsigned long long>(list.serial()));
  return options.yes("start") ? start_services(options) : Status();
}

Status add(const Options& options) {
  const std::string& operand = options.operands()[1];
  if (options.given("address") && valid_name(operand)) return change_addresses(options, operand);
  DROVER_TRY(const NodeKeyLine line, parse_node_key(operand));
  DROVER_TRY(const Membership list,
             change_list(options, [&](Membership& changed) { return changed.add(line); }));
  print_change(options, "added", list, line.name);
  return {};
}

Status revoke(const Options& options) {
  const std::string& name = options.operands()[1];
  DROVER_TRY(const Membership list,
             change_list(options, [&](Membership& changed) { return changed.revoke(name); }));
  print_change(options, "revoked", list, name);
  return {};
}

}  // namespace drover::mosctl
