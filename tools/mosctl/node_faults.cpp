#include "tools/mosctl/node_faults.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <pwd.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <map>
#include <set>
#include <utility>

#include "common/kernel_features.h"
#include "common/local/client_warnings.h"
#include "common/net/control_bus.h"
#include "migrate/deputy/protection/spool_directory.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/node/adopt_rule.h"
#include "migrate/migrated/node/node_policy.h"
#include "migrate/migrated/node/settings.h"
#include "tools/mosctl/cluster_files.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/invite_network.h"
#include "tools/mosctl/probe.h"
#include "tools/mosctl/vm_faults.h"

namespace drover::mosctl {
namespace {

using FaultLines = std::vector<std::string>;

/// File systems refuse to write before their last block is used.
constexpr std::uint64_t kLeastFreeBytes = 256 << 10;

Status parse_words(Options& options, const std::vector<std::string>& words) {
  std::vector<const char*> argv = {"mosctl"};
  for (const std::string& word : words) argv.push_back(word.c_str());
  DROVER_CHECK(options.parse(static_cast<int>(argv.size()), argv.data()));
  return {};
}

/// The file as the daemons read it, with the keys of both. They stop at the first value that they
/// refuse; here each is a fault, and replaced by its default.
Result<Options> read_as_daemons(const Options& own, FaultLines& faults) {
  std::vector<std::string> file = {"--node-name", own.text("node-name")};
  if (own.given("config")) file.insert(file.end(), {"--config", own.text("config")});
  std::vector<std::string> words = file;
  Options all("mosctl", "", "");
  all.require_file();
  for (const OptionSpec& key : file_keys()) all.use(key.name);
  const auto parse_one = [&](const std::string& key) {
    Options one("mosctl", "", "");
    one.use("node-name").require_file();
    if (key != "node-name") one.use(key);
    return parse_words(one, file);
  };
  // What is wrong with the file as a whole is said once.
  DROVER_CHECK(parse_one("node-name"));
  for (const OptionSpec& key : file_keys()) {
    const Status taken = parse_one(key.name);
    if (taken) continue;
    faults.push_back(taken.error().message());
    words.push_back("--" + key.name);
    words.push_back(key.fallback == "@zone" ? own.text("zone") : key.fallback);
  }
  DROVER_CHECK(parse_words(all, words));
  return all;
}

void check_users(const Options& config, FaultLines& faults) {
  const std::string& loadd = config.text("loadd-user");
  // migrated does without the default user; loadd does not.
  if (!config.given("loadd-user") && ::getpwnam(loadd.c_str()) == nullptr)
    faults.push_back("loadd-user: user " + loadd + " does not exist on this machine");
  if (loadd == config.text("deputy-user"))
    faults.push_back(fmt::format("{}: {} is also the deputy-user: they must be different users",
                                 config.source("loadd-user"), loadd));
}

/// Ports that a daemon goes on without if they are taken.
void check_side_ports(const Options& config, FaultLines& faults) {
  std::map<std::uint16_t, std::string> taken = {
      {config.port("data-port"), "data-port"},
      {config.port("control-port"), "control-port"},
      {gossip_port(config.port("control-port")), "loadd (control-port + 1)"}};
  for (const char* key : {"migrated-metrics-port", "loadd-metrics-port", "invite-port"}) {
    const std::uint16_t port = config.port(key);
    if (port == 0) continue;
    if (const auto [user, is_free] = taken.emplace(port, key); !is_free)
      faults.push_back(
          fmt::format("{}: {} is already used by {}", config.source(key), port, user->second));
  }
}

void check_bind_address(const Options& config, const Membership* list, FaultLines& faults) {
  if (!config.given("bind-address")) return;
  const std::string& address = config.text("bind-address");
  const auto socket = listen_at(address, 0);
  if (!socket && socket.error().code == EADDRNOTAVAIL)
    faults.push_back(fmt::format("{}: {} is not an address of this machine",
                                 config.source("bind-address"), address));
  else if (list != nullptr && list->members().size() > 1 && is_loopback(address))
    faults.push_back(
        fmt::format("{}: other nodes cannot reach {}", config.source("bind-address"), address));
}

void check_adopt(const Options& config, FaultLines& faults) {
  const auto rules = parse_adopt_rules(config.text("adopt"));
  if (!rules || rules->empty()) return;
  const std::string source = config.source("adopt");
  for (const std::string& mistake : adopt_rule_mistakes(config.text("adopt")))
    faults.push_back(source + ": " + mistake);
  if (!tracing_is_free())
    faults.push_back(source + ": nothing is adopted unless kernel.yama.ptrace_scope is 0");
}

void check_zones(const Options& config, const Membership& list, FaultLines& faults) {
  const Member* self = list.active(config.text("node-name"));
  if (self == nullptr) return;
  if (self->zone != config.text("zone"))
    faults.push_back(fmt::format(
        "{}: is {} here but {} on the membership list: make them match, or add this node again",
        config.source("zone"), config.text("zone"), self->zone));
  std::set<std::string> zones;
  for (const Member& member : list.members())
    if (!member.revoked) zones.insert(member.zone);
  for (const char* key : {"send-zones", "guest-zones"}) {
    if (!config.given(key)) continue;
    for (const std::string& zone : config.names(key))
      if (!zones.contains(zone))
        faults.push_back(fmt::format("{}: no node is in zone {}; known zones: {}",
                                     config.source(key), zone, fmt::join(zones, ", ")));
  }
}

/// What migrated has found, after it was made to read all of its history.
void check_state(const Options& options, FaultLines& faults) {
  const auto policy = NodePolicy::load(options.text("state-dir") + kPolicyFile, "", false);
  if (!policy) faults.push_back(policy.error().message());
  auto migrated = LocalClient::connect(options.text("run-dir"));
  if (!migrated) return;
  silence_local_warnings();
  local::Request moves, jobs, status;
  moves.mutable_sum_moves()->set_by("user");
  jobs.mutable_sum_jobs()->set_by("user");
  status.mutable_status();
  const auto moves_read = ask(options, kMigrated, moves);
  const auto jobs_read = ask(options, kMigrated, jobs);
  const auto told = migrated->ask_one(status);
  if (!told) return faults.push_back(told.error().message());
  const auto& warnings = told->status().warnings();
  faults.insert(faults.end(), warnings.begin(), warnings.end());
  // A history that migrated warns of fails these questions for that very reason.
  if (warnings.empty() && !(moves_read && jobs_read))
    faults.push_back((moves_read ? jobs_read : moves_read).error().message());
}

bool is_full(const struct statvfs& disk) {
  // A file system without a limit counts no blocks, or no files.
  return (disk.f_blocks > 0 && disk.f_bavail * disk.f_frsize < kLeastFreeBytes) ||
         (disk.f_files > 0 && disk.f_favail == 0);
}

std::string nearest_existing(std::string path) {
  struct stat ignored {};
  while (::lstat(path.c_str(), &ignored) < 0 && errno == ENOENT && path != parent_of(path))
    path = parent_of(path);
  return path;
}

/// Each full disk is named once. For a directory that is not there yet the one above it counts.
void check_disks(const Options& own, const Options& config, FaultLines& faults) {
  const std::pair<const char*, std::string> directories[] = {
      {"state-dir", own.text("state-dir")},
      {"run-dir", own.text("run-dir")},
      {"members", parent_of(own.text("members"))},
      {"cache-dir", config.text("cache-dir")}};
  std::set<dev_t> full;
  for (const auto& [key, wanted] : directories) {
    const std::string path = nearest_existing(wanted) + "/.";  // which only a directory has
    struct stat status {};
    struct statvfs disk {};
    if (::stat(path.c_str(), &status) < 0 || ::access(path.c_str(), W_OK) < 0 ||
        ::statvfs(path.c_str(), &disk) < 0) {
      const int code = errno;
      faults.push_back(Error{code, fmt::format("cannot write to {} ({})", wanted, key)}.message());
    } else if (is_full(disk) && full.insert(status.st_dev).second) {
      faults.push_back(
          fmt::format("the file system of {} ({}) is full: free some space", wanted, key));
    }
  }
}

void check_spool(const Options& own, const Options& config, FaultLines& faults) {
  constexpr std::uint64_t kForSmallProcessBytes = 8 << 20;
  const auto bytes = static_cast<std::uint64_t>(config.number("spool-size-mb")) << 20;
  if (bytes == 0) return;
  if (bytes < kForSmallProcessBytes)
    faults.push_back(config.source("spool-size-mb") + ": is too small to protect jobs");
  const std::string path =
      config.given("spool-dir") ? config.text("spool-dir") : own.text("state-dir") + "/spool";
  const SpoolDirectory spool(nearest_existing(path), bytes);
  // Not by make_file, whose folder has to be the deputies'.
  std::string probe = spool.path() + "/probe.XXXXXX";
  const OwnedFd file(::mkstemp(probe.data()));
  const bool is_made = file && ::unlink(probe.c_str()) == 0;
  const Status usable =
      is_made ? spool.check_free(kForSmallProcessBytes) : Status(errno_error(spool.path()));
  if (!usable)
    faults.push_back(fmt::format("{} (spool-dir) is unusable, so no job is protected: {}", path,
                                 usable.error().message()));
}

void check_kernel(FaultLines& faults) {
  if (const auto objection = kernel_objection())
    faults.emplace_back("no process can move: its kernel " + *objection);
  if (!has_time_namespaces())
    faults.emplace_back("it can take no guests: use a kernel with CONFIG_TIME_NS");
}

/// Empty if systemd does not know the unit.
std::string unit_property(const char* unit, const char* property) {
  const std::string command =
      fmt::format("systemctl show --value -p {} {}.service 2>/dev/null", property, unit);
  FILE* const output = ::popen(command.c_str(), "re");
  if (output == nullptr) return "";
  std::array<char, 64> line{};
  const std::string value =
      std::fgets(line.data(), line.size(), output) != nullptr ? line.data() : "";
  ::pclose(output);
  return value.substr(0, value.find('\n'));
}

void check_units(FaultLines& faults) {
  if (::access("/run/systemd/system", F_OK) < 0) return;  // sd_booted(3)
  for (const char* unit : {"migrated", "loadd", "drover-drain"}) {
    const std::string state = unit_property(unit, "UnitFileState");
    if (state.starts_with("masked"))
      faults.push_back(fmt::format("{0}.service is masked: systemctl unmask {0}", unit));
    else if (state == "disabled" || state == "enabled-runtime" || state.starts_with("linked"))
      faults.push_back(
          fmt::format("{0}.service is not enabled at boot: systemctl enable --now {0}", unit));
  }
  if (unit_property("drover-drain", "UnitFileState") == "enabled" &&
      unit_property("drover-drain", "ActiveState") != "active")
    faults.emplace_back(
        "drover-drain.service is not active, so this node is out of service, or will not be "
        "drained at shutdown: systemctl start drover-drain");
}

}  // namespace

std::vector<std::string> node_faults(const Options& options, const Membership* list) {
  FaultLines faults;
  const auto config = read_as_daemons(options, faults);
  if (!config) return {config.error().message()};
  // vmbalanced would only repeat a value that has been refused.
  if (faults.empty()) faults = vm_faults(options, list);
  for (const Error& objection : daemon_objections(*config)) faults.push_back(objection.message());
  check_users(*config, faults);
  check_side_ports(*config, faults);
  check_bind_address(*config, list, faults);
  check_adopt(*config, faults);
  if (list != nullptr) check_zones(*config, *list, faults);
  check_disks(options, *config, faults);
  check_spool(options, *config, faults);
  check_state(options, faults);
  check_kernel(faults);
  if (list != nullptr) check_units(faults);
  return faults;
}

}  // namespace drover::mosctl
