#include "tools/mosctl/deploy/deployment.h"

#include <fmt/format.h>

#include <cstdlib>

#include "common/net/host_names.h"
#include "common/text.h"
#include "tools/mosctl/cluster_files.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/invite_network.h"
#include "tools/mosctl/probe.h"

namespace drover::mosctl {
namespace {

/// Where ssh has reached a host the other nodes will too. A link-local address is of no use to
/// them.
std::string address_to_list(const RootShell& shell) {
  const std::string& address = shell.address();
  return valid_host(address) && !is_loopback(address) && !address.starts_with("fe80:") ? address
                                                                                       : "";
}

/// A clone has the name and keys of a member, but not its address.
bool has_address_of(const Member& member, const NodeKeyLine& node, const RootShell& shell) {
  return std::ranges::any_of(member.addresses, [&](const NodeAddress& listed) {
    const auto ips = resolve_host(listed.host);
    return ips && std::ranges::any_of(*ips, [&](const std::string& ip) {
             return ip == shell.address() || ip == node.addresses.front().host;
           });
  });
}

bool is_listening(const std::vector<NodeAddress>& addresses) {
  constexpr std::chrono::seconds kPatience{3};
  return std::ranges::any_of(addresses, [&](const NodeAddress& listed) {
    return connect_to(listed.host, listed.data_port, kPatience).ok();
  });
}

}  // namespace

struct Deployment::Target {
  std::string host;
  RootShell shell;
  std::optional<std::string> added_as;
};

Result<std::unique_ptr<Deployment>> Deployment::prepare(const Options& options, Console& console) {
  DROVER_TRY(Archive archive, Archive::installed());
  DROVER_CHECK(load_list(options));
  DROVER_TRY(const std::string admin_key,
             read_small_file(options.text("admin-key"), kMaxMembershipBytes));
  DROVER_CHECK(ask_status(options));
  DROVER_CHECK(ask_nodes(options));
  Password password;
  DROVER_TRY(RootShell local, RootShell::open_local(console, password));
  DROVER_CHECK(local.run({"eval", archive.steps}));
  if (!local.run({"test", "-e", admin_key_path(options)}))
    return refusal("deploy: must be run on the node that has " + admin_key_path(options) +
                   "; if that is lost, see --take-over in mosctl(1)");
  std::unique_ptr<Deployment> made(
      new Deployment(options, console, std::move(archive), std::move(local)));
  made->admin_key_line_ = last_line(admin_key);
  made->password_ = password;
  return made;
}

Result<std::string> Deployment::install(const std::string& host) {
  DROVER_TRY(RootShell shell, enter(host));
  DROVER_CHECK(shell.run({"require_fit_system"}));
  DROVER_TRY(const std::string before, shell.run({"installed_version"}));
  DROVER_CHECK(shell.run({"begin", archive_.version}));
  Target target{host, std::move(shell), {}};
  if (const Status copied = copy_to(target); !copied) return undo(target, copied.error());
  std::unique_lock turn(one_at_a_time_, std::defer_lock);
  if (!before.empty()) turn.lock();
  if (const Status running = bring_up(target); !running) return undo(target, running.error());
  DROVER_TRY(const std::string notes, target.shell.run({"commit"}));
  report_notes(host, notes);
  if (target.added_as) return "joined as " + *target.added_as;
  if (before == archive_.version) return std::string("up to date");
  return before.empty() ? "reinstalled" : "upgraded from " + before;
}

Result<std::string> Deployment::remove(const std::string& host) {
  DROVER_TRY(RootShell shell, enter(host));
  DROVER_TRY(const std::string key_line, shell.run({"existing_key"}));
  const auto node = parse_node_key(last_line(key_line));
  const std::lock_guard turn(one_at_a_time_);
  console_.report(host, "draining and uninstalling");
  DROVER_CHECK(shell.run({"uninstall"}));
  DROVER_TRY(const std::string listing,
             node ? revoke(*node, shell) : Result<std::string>("it was no node"));
  DROVER_CHECK(shell.run({"purge"}));
  return "removed; " + listing;
}

Result<RootShell> Deployment::enter(const std::string& host) {
  auto shell = RootShell::open(host, archive_.directory + "/libexec/drover/ssh-askpass", console_,
                               password_);
  if (!shell && ::geteuid() == 0 && std::getenv("SUDO_USER") != nullptr)
    return unreachable(shell.error().message() +
                       " (without sudo, mosctl deploy uses your own ssh)");
  if (!shell) return shell;
  DROVER_CHECK(shell->run({"eval", archive_.steps}));
  DROVER_CHECK(shell->run({"lock"}));
  if (options_.yes("take-over")) return shell;
  const auto ours = shell->run({"may_be_member", admin_key_line_});
  if (ours) return shell;
  if (ours.error().kind == ErrorKind::kUnreachable) return ours.error();
  return refusal(fmt::format(
      "it belongs to another cluster (/etc/drover/admin.pub); to take it from there: mosctl deploy "
      "--take-over {}{}",
      options_.yes("remove") ? "--remove " : "", host));
}

Status Deployment::copy_to(Target& target) {
  if (!target.shell.run({"has_tree"})) {
    console_.report(target.host, "copying Drover " + archive_.version);
    const Result<std::string>& packed = archive_.packed.get();
    if (!packed) return packed.error();
    DROVER_CHECK(target.shell.run({"receive_tree"}, *packed));
  }
  DROVER_CHECK(target.shell.run({"choose_libc"}));
  return {};
}

Status Deployment::bring_up(Target& target) {
  RootShell& shell = target.shell;
  if (options_.yes("take-over") && !shell.run({"may_be_member", admin_key_line_})) {
    console_.report(target.host, "draining, to leave its cluster");
    DROVER_CHECK(shell.run({"leave_cluster"}));
  }
  console_.report(target.host, "starting");
  DROVER_TRY(const std::string key_line,
             shell.run({"prepare_key", options_.text("zone"), address_to_list(shell)}));
  DROVER_TRY(const NodeKeyLine node, parse_node_key(last_line(key_line)));
  DROVER_TRY(const std::optional<Member> member, member_for(node));
  if (member && !shell.run({"is_active", "migrated"}) && is_listening(member->addresses))
    return refusal(fmt::format(
        "it has the keys of {0}, which is running: give a clone its own name, and remove its "
        "/var/lib/drover; if it is {0}, and another node has its old address: {1}",
        node.name, how_to_change_address(node.name, node.addresses.front().host)));
  DROVER_CHECK(shell.run({"activate"}));
  if (!member) DROVER_CHECK(admit(target, node));
  DROVER_TRY(const std::string list,
             read_small_file(options_.text("members"), kMaxMembershipBytes));
  DROVER_CHECK(shell.run({"store_list", admin_key_line_}, list));
  DROVER_CHECK(open_ports(target));
  DROVER_CHECK(shell.run({"start_node"}));
  if (member) DROVER_CHECK(follow_address(target, *member, node));
  // What an old node finds wrong with itself, such as being drained, is not the upgrade's doing.
  if (!member) {
    DROVER_TRY(const std::string notes, shell.run({"check_node", node.name}));
    report_notes(target.host, notes);
  }
  console_.report(target.host, "trying a move");
  DROVER_TRY(const std::string notes, run_here({"check_node", node.name}));
  report_notes(target.host, notes);
  return {};
}

Status Deployment::admit(Target& target, const NodeKeyLine& node) {
  if (node.zone != options_.text("zone"))
    return refusal(fmt::format("its drover.conf puts it in zone {0}: use --zone {0}", node.zone));
  DROVER_CHECK(target.shell.run({"keep_keys"}));
  DROVER_CHECK(mosctl_here("add", format_node_key(node)));
  target.added_as = node.name;
  return {};
}

Status Deployment::open_ports(Target& target) {
  const bool is_asked = options_.yes("open-ports");
  const std::string step = is_asked ? "open_ports" : "update_ports";
  if (is_asked) console_.report(target.host, "opening the ports to the members");
  DROVER_TRY(const std::string notes, target.shell.run({step}));
  report_notes(target.host, notes);
  // That this machine has no firewall is no news about the host.
  if (const auto here = run_here({step}); !here) return here.error().within("on this machine");
  return {};
}

/// ssh may have come by another network than the nodes use, so the list is left alone while it
/// works.
Status Deployment::follow_address(Target& target, const Member& member, const NodeKeyLine& node) {
  if (is_listening(member.addresses) || !is_listening(node.addresses)) return {};
  DROVER_CHECK(
      mosctl_here("add", format_node_key({member.name, member.keys, member.zone, node.addresses})));
  console_.report(target.host,
                  fmt::format("listed at its new address {}, instead of {}",
                              node.addresses.front().host, member.addresses.front().host));
  if (const auto here = run_here({"update_ports"}); !here)
    return here.error().within("on this machine");
  return {};
}

Error Deployment::undo(Target& target, const Error& why) {
  const auto with = [&](const std::string& more) { return refusal(why.message() + "; " + more); };
  if (const auto undone = target.shell.run({"roll_back"}); !undone)
    return with(undone.error().kind == ErrorKind::kUnreachable
                    ? "the host undoes the changes when it notices"
                    : "the changes could not be undone: " + undone.error().message());
  // A revocation bans the keys, so it is only for those that are deleted now.
  if (target.added_as &&
      !(target.shell.run({"has_new_keys"}) && mosctl_here("revoke", *target.added_as)))
    return with(*target.added_as + " stays on the membership list");
  return target.shell.run({"forget_keys"}) ? why : with("its keys stay in /var/lib/drover");
}

Result<std::string> Deployment::revoke(const NodeKeyLine& node, const RootShell& shell) {
  DROVER_TRY(const std::optional<Member> member, member_for(node));
  if (!member) return std::string("it was not on the membership list");
  if (!has_address_of(*member, node, shell) || is_listening(member->addresses))
    return fmt::format("{0} is listed elsewhere: unless this was a clone, run mosctl revoke {0}",
                       node.name);
  if (const auto revoked = mosctl_here("revoke", node.name); !revoked)
    return revoked.error().within("uninstalled, but not revoked");
  return node.name + " is revoked";
}

Result<std::optional<Member>> Deployment::member_for(const NodeKeyLine& node) const {
  DROVER_TRY(const Membership list, load_list(options_));
  const Member* member = list.active(node.name);
  return member != nullptr && member->keys == node.keys ? std::optional(*member) : std::nullopt;
}

Result<std::string> Deployment::run_here(const std::vector<std::string>& words) {
  const std::lock_guard lock(local_mutex_);
  return local_.run(words);
}

Result<std::string> Deployment::mosctl_here(const std::string& command,
                                            const std::string& operand) {
  return run_here({archive_.directory + "/bin/mosctl", "--admin-dir", options_.text("admin-dir"),
                   "--", command, operand});
}

void Deployment::report_notes(const std::string& host, const std::string& output) {
  for (const std::string& line : split_words(output, "\n")) console_.report(host, line);
}

}  // namespace drover::mosctl
