// mosctl check: what is wrong with this node, and why nodes do not see each other.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <ifaddrs.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>
#include <thread>

#include "common/local/states.h"
#include "common/personal_files.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/tasks/task_places.h"
#include "tools/mosctl/cluster_files.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/node_faults.h"
#include "tools/mosctl/own_line.h"
#include "tools/mosctl/probe.h"
#include "tools/mosctl/processors.h"
#include "tools/mosctl/trial_moves.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

using std::chrono::milliseconds;

/// A loadd that has just been started has heard of all others by then.
constexpr milliseconds kHeardBy{5000};
/// What is known of a node that runs is seldom older.
constexpr milliseconds kHeardWithin{3000};
constexpr milliseconds kListenAgain{250};

/// What is wrong, by the node that it is about, as it is found.
class Faults {
 public:
  void add(const std::string& node, const std::string& fault) {
    std::printf("%s: %s\n", node.c_str(), fault.c_str());
    ++number_;
    nodes_.insert(node);
  }
  bool has(const std::string& node) const { return nodes_.contains(node); }
  Status verdict() const {
    if (number_ == 0) return {};
    return refusal(number_ == 1 ? "one problem found" : fmt::format("{} problems found", number_));
  }

 private:
  int number_ = 0;
  std::set<std::string> nodes_;
};

bool runs(const Options& options, const char* daemon, const std::string& self, Faults& faults) {
  const auto client = LocalClient::connect(options.text("run-dir"), daemon);
  if (client) return true;
  faults.add(
      self,
      fmt::format("{0} is not running: systemctl start {0}; journalctl -u {0} shows why it exited",
                  daemon));
  return false;
}

std::set<std::string> own_addresses() {
  std::set<std::string> found;
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) < 0) return found;
  for (const ifaddrs* one = all; one != nullptr; one = one->ifa_next)
    if (one->ifa_addr != nullptr &&
        (one->ifa_addr->sa_family == AF_INET || one->ifa_addr->sa_family == AF_INET6))
      found.insert(text_of(one->ifa_addr));
  ::freeifaddrs(all);
  return found;
}

/// The member that this node is, if its name and keys are on the list.
const Member* find_self(const Membership& list, const std::string& name, const NodePublicKeys& keys,
                        Faults& faults) {
  const Member* by_key = list.active_by_identity(keys.identity);
  const Member* by_name = list.find(name);
  if (by_key != nullptr && by_key->keys == keys && by_key->name == name) return by_key;
  if (by_key != nullptr && by_key->keys == keys)
    faults.add(name,
               fmt::format("the membership list names this node {0}: add 'node-name = {0}' to {1}",
                           by_key->name, kDefaultConfigPath));
  else if (by_name == nullptr)
    faults.add(name,
               "this node is not on the membership list: run mosctl invite on the administrator's "
               "machine, then mosctl join here");
  else if (by_name->revoked)
    faults.add(name,
               "this node was revoked: remove its keys, run mosctl invite on the administrator's "
               "machine, then mosctl join here");
  else
    faults.add(name,
               fmt::format("its keys do not match the membership list: restore them, or run mosctl "
                           "revoke {} on the administrator's machine, then invite and join again",
                           name));
  return nullptr;
}

/// Whether the others find this node where the list says.
void check_own_addresses(const Options& options, const Member& self, const Ed25519Key& identity,
                         Faults& faults) {
  const std::set<std::string> own = own_addresses();
  std::vector<std::string> hosts;
  for (const NodeAddress& address : self.addresses) hosts.push_back(address.host);
  for (const NodeAddress& address : self.addresses) {
    for (const auto& [key, port] : {std::pair("data-port", address.data_port),
                                    std::pair("control-port", address.control_port)})
      if (options.port(key) != port)
        faults.add(
            self.name,
            fmt::format(
                "{} is {} in {} but {} on the membership list: make them match, or run {} --{} {}",
                key, options.port(key), kDefaultConfigPath, port,
                how_to_change_address(self.name, fmt::to_string(fmt::join(hosts, ","))), key,
                options.port(key)));
    // What its name means is for the others to look up; here it may be 127.0.1.1.
    const auto ip = look_up_soon(address.host);
    if (!ip || (is_loopback(*ip) && *ip != address.host) || (own.count(*ip) && !is_loopback(*ip)))
      continue;
    // It may still be reached there, through a router that passes the ports on.
    Member there = self;
    there.addresses = {address};
    if (is_loopback(*ip) || !probe(there, identity).faults.empty())
      faults.add(self.name,
                 fmt::format(
                     "the membership list has {} for this node, which other nodes cannot reach: {}",
                     address.host, how_to_change_address(self.name)));
  }
}

std::string seconds(std::chrono::nanoseconds time) {
  return fmt::format("{:.1f} s {}", std::abs(time.count() / 1e9),
                     time.count() > 0 ? "ahead of" : "behind");
}

/// Clocks that differ by too much for jobs to move. If all do, it is this node's that is wrong.
void check_clocks(const std::string& self, const std::vector<const Member*>& others,
                  const std::vector<Probed>& probed, Faults& faults) {
  constexpr char kRemedy[] = "enable NTP (chrony or systemd-timesyncd): timedatectl set-ntp true";
  std::vector<std::size_t> wrong;
  std::size_t known = 0;
  for (std::size_t i = 0; i < probed.size(); ++i) {
    if (!probed[i].clock_ahead) continue;
    ++known;
    if (std::chrono::abs(*probed[i].clock_ahead) > kMostClockSkew) wrong.push_back(i);
  }
  if (wrong.size() > 1 && wrong.size() == known)
    return faults.add(self, fmt::format("its clock is {} all other nodes: {}",
                                        seconds(-*probed[wrong.front()].clock_ahead), kRemedy));
  for (const std::size_t i : wrong)
    faults.add(others[i]->name, fmt::format("its clock is {} this node's: {}",
                                            seconds(*probed[i].clock_ahead), kRemedy));
}

Healths heard_nodes(const Options& options) {
  const auto healths = ask_healths(options);
  return healths ? *healths : Healths();
}

/// A node that does not answer, but has been heard since it was `asked`, is not off.
void explain_silence(const Options& options, std::chrono::steady_clock::time_point asked,
                     const std::vector<const Member*>& others, std::vector<Probed>& probed) {
  const auto only_silent = [](const Probed& p) {
    return p.faults.size() == 1 && !p.silent_at.empty();
  };
  if (std::ranges::none_of(probed, only_silent)) return;
  std::this_thread::sleep_until(asked + kHeardWithin + kListenAgain);
  auto heard = heard_nodes(options);
  for (std::size_t i = 0; i < others.size(); ++i) {
    const local::Node& node = heard[others[i]->name];
    const bool runs = node_health_named(node.state()) == NodeHealth::kAlive ||
                      node_health_named(node.state()) == NodeHealth::kSuspect;
    if (!only_silent(probed[i]) || !runs || milliseconds(node.age_ms()) > kHeardWithin) continue;
    probed[i].faults = {fmt::format(
        "it is running, but does not respond at {}: check the firewalls for {}; or, if that "
        "is the wrong address: {}",
        probed[i].silent_at, ports_in_words(others[i]->addresses.front()),
        how_to_change_address(node.node()))};
  }
}

/// Nodes that can be reached, and of which nothing is heard all the same.
void check_heard(const Options& options, const Member& self, std::vector<std::string> reached,
                 Faults& faults) {
  const auto deadline = std::chrono::steady_clock::now() + kHeardBy;
  auto heard = heard_nodes(options);
  const auto is_heard = [&](const std::string& node) {
    return node_health_named(heard[node].state()) == NodeHealth::kAlive;
  };
  while (!std::ranges::all_of(reached, is_heard) && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(kListenAgain);
    heard = heard_nodes(options);
  }
  reached.push_back(self.name);
  for (const std::string& node : reached)
    if (node_health_named(heard[node].state()) == NodeHealth::kFenced)
      faults.add(node,
                 "it is fenced because two nodes used its name: make sure that only one does, then "
                 "run mosctl unfence there");
    else if (node != self.name && !is_heard(node))
      faults.add(node,
                 fmt::format("it is reachable from here, but cannot reach this node: run mosctl "
                             "check there; if a firewall here blocks {}, {}",
                             ports_in_words(self.addresses.front()), how_to_open_ports(node)));
}

/// Whether it has a known reason to refuse guests. The news of a block may still be on its way.
bool may_refuse(const Options& options, const std::string& node,
                std::chrono::steady_clock::time_point heard_by) {
  for (;;) {
    auto heard = heard_nodes(options);
    const local::Node &there = heard[node], &here = heard[options.text("node-name")];
    if (there.block() || there.draining() || there.guests() > 0 || there.zone() != here.zone() ||
        cpu_objection(CpuProfile::decode(as_bytes(here.cpu())),
                      CpuProfile::decode(as_bytes(there.cpu()))))
      return true;
    if (std::chrono::steady_clock::now() > heard_by) return false;
    std::this_thread::sleep_for(kListenAgain);
  }
}

/// migrated goes by the old addresses until it has looked at the file again.
void await_list_in_use(const Options& options) {
  constexpr std::chrono::seconds kReadWithin{2};
  std::error_code error;
  const auto written = std::filesystem::last_write_time(options.text("members"), error);
  if (!error && written <= std::chrono::file_clock::now())
    std::this_thread::sleep_until(written + kReadWithin);
}

/// Returns how many of the nodes could not be tested.
std::size_t check_moves(const Options& options, const std::vector<std::string>& nodes,
                        Faults& faults) {
  if (!nodes.empty()) await_list_in_use(options);
  const std::vector<TrialMove> trials = try_moves(options, nodes);
  const auto heard_by = std::chrono::steady_clock::now() + kHeardBy;
  std::size_t untested = 0;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const auto& [outcome, unprotected_why, task] = trials[i];
    if (!unprotected_why.empty())
      std::printf("note: a test process was not protected on %s: %s\n", nodes[i].c_str(),
                  printable(unprotected_why).c_str());
    // That is no fault: jobs are moved instead.
    if (!task)
      std::printf("note: a test task did not run on %s: %s\n", nodes[i].c_str(),
                  printable(task.error().message()).c_str());
    if (outcome) continue;
    const std::string why = printable(outcome.error().message());
    if (outcome.error().kind == ErrorKind::kNodeRefused &&
        may_refuse(options, nodes[i], heard_by)) {
      std::printf("note: %s: %s\n", nodes[i].c_str(), why.c_str());
      ++untested;
    } else {
      faults.add(nodes[i], why + "; see journalctl -u migrated on both nodes");
    }
  }
  return untested;
}

/// These are no faults: some CPUs never fit each other.
void print_processors(const Options& options) {
  std::vector<NodeCpu> nodes;
  for (const auto& [name, node] : heard_nodes(options))
    nodes.push_back({name, CpuProfile::decode(as_bytes(node.cpu()))});
  for (const std::string& line : who_sends_where(nodes)) std::puts(line.c_str());
}

/// Nor are these: jobs are moved instead.
void print_obstacles_to_tasks(const Options& options, const std::vector<const Member*>& others,
                              const std::vector<Probed>& probed) {
  local::Request request;
  request.mutable_status();
  auto migrated = LocalClient::connect(options.text("run-dir"));
  const auto own = migrated ? migrated->ask_one(request) : migrated.error();
  if (own && own->status().lacks_fuse())
    std::puts("note: this node takes no tasks: /dev/fuse is missing (modprobe fuse)");
  for (std::size_t i = 0; i < others.size(); ++i) {
    const auto skew = std::chrono::abs(probed[i].clock_ahead.value_or(milliseconds(0)));
    if (skew > kMostTaskClockSkew && skew <= kMostClockSkew)
      fmt::print("note: {} takes no tasks: its clock differs from this node's by {} ms\n",
                 others[i]->name, skew / milliseconds(1));
  }
}

Result<NodeKeys> load_keys(const Options& options) {
  auto keys = NodeKeys::load(options.text("state-dir") + "/keys");
  if (!keys && keys.error().code == EACCES)
    return denied("check: must be run as root, because it uses this node's keys");
  return keys;
}

std::span<const std::string> named_nodes(const Options& options) {
  return std::span(options.operands()).subspan(1);
}

bool is_to_check(const Options& options, const std::string& node) {
  return named_nodes(options).empty() || std::ranges::count(named_nodes(options), node) > 0;
}

Result<std::vector<const Member*>> others_to_check(const Options& options, const Membership& list) {
  for (const std::string& node : named_nodes(options))
    if (list.active(node) == nullptr) return invalid_input(node + ": not a member");
  std::vector<const Member*> others;
  for (const Member& member : list.members())
    if (!member.revoked && member.name != options.text("node-name") &&
        is_to_check(options, member.name))
      others.push_back(&member);
  return others;
}

void print_no_problems(const Options& options, std::size_t others, std::size_t untested) {
  fmt::print("no problems found on {}{}\n",
             named_nodes(options).empty()
                 ? fmt::format("{} and {} other nodes", options.text("node-name"), others)
                 : fmt::format("{}", fmt::join(named_nodes(options), ", ")),
             untested > 0 ? fmt::format(", but {} took no test process", untested) : "");
}

}  // namespace

Status check(const Options& options) {
  if (options.text("run-dir").starts_with(personal_directory() + "/"))
    return refusal("check is for installed clusters; for yours, see mosctl status and " +
                   options.text("run-dir") + "/log");
  const auto loaded_list = load_list(options);
  const auto loaded_keys = load_keys(options);
  const std::string& name = options.text("node-name");
  Faults faults;
  // First, for they may be why there is no list, or why a daemon does not run. Users would find
  // every directory closed.
  if (is_to_check(options, name) && (loaded_keys || ::geteuid() == 0))
    for (const std::string& fault : node_faults(options, loaded_list ? &*loaded_list : nullptr))
      faults.add(name, fault);
  if (!loaded_list) return loaded_list.error();
  if (!loaded_keys) return loaded_keys.error();
  const Membership& list = *loaded_list;
  const NodeKeys& keys = *loaded_keys;
  DROVER_TRY(const std::vector<const Member*> others, others_to_check(options, list));
  const bool can_move = runs(options, kMigrated, name, faults);
  const bool listens = runs(options, kLoadd, name, faults);
  const Member* self = find_self(list, name, keys.public_keys(), faults);
  // Nobody would talk to it.
  if (self == nullptr) return faults.verdict();
  if (is_to_check(options, name)) check_own_addresses(options, *self, keys.identity(), faults);

  const auto asked = std::chrono::steady_clock::now();
  std::vector<Probed> probed = probe_all(others, keys.identity());
  if (listens) explain_silence(options, asked, others, probed);
  std::vector<std::string> reached;
  for (std::size_t i = 0; i < others.size(); ++i) {
    for (const std::string& fault : probed[i].faults) faults.add(others[i]->name, fault);
    if (probed[i].faults.empty()) reached.push_back(others[i]->name);
  }
  check_clocks(name, others, probed, faults);
  if (listens) check_heard(options, *self, reached, faults);
  // A move would fail for what has been named already.
  std::vector<std::string> sound;
  for (std::size_t i = 0; i < others.size(); ++i) {
    const auto skew = std::chrono::abs(probed[i].clock_ahead.value_or(milliseconds(0)));
    if (can_move && listens && !faults.has(others[i]->name) && skew <= kMostClockSkew)
      sound.push_back(others[i]->name);
  }
  const std::size_t untested = check_moves(options, sound, faults);
  print_obstacles_to_tasks(options, others, probed);
  if (listens) print_processors(options);
  Status verdict = faults.verdict();
  if (verdict) print_no_problems(options, others.size(), untested);
  return verdict;
}

}  // namespace drover::mosctl
