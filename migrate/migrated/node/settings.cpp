#include "migrate/migrated/node/settings.h"

#include <grp.h>
#include <pwd.h>

#include <cstdio>
#include <memory>

#include "common/fault.h"
#include "common/foreign_words.h"
#include "common/net/control_bus.h"
#include "common/privileges.h"
#include "common/process/memory/memory_map.h"
#include "common/text.h"
#include "migrate/debug_switch.h"

namespace drover {
namespace {

Error no_user(const Options& options, const char* key) {
  return invalid_input(options.source(key) + ": user " + options.text(key) +
                       " does not exist on this machine");
}

/// Nothing if there is no such user and nobody has named one.
Result<std::optional<uid_t>> loadd_uid(const Options& options) {
  if (is_personal_daemon()) return std::optional(::geteuid());
  const passwd* user = ::getpwnam(options.text("loadd-user").c_str());
  if (user == nullptr && options.given("loadd-user")) return no_user(options, "loadd-user");
  if (user == nullptr) return std::optional<uid_t>();
  if (user->pw_uid == 0)
    return invalid_input(options.source("loadd-user") + ": loadd must not run as " + user->pw_name);
  return std::optional<uid_t>(user->pw_uid);
}

Status check_deputy_user(const Options& options) {
  if (is_personal_daemon()) return {};
  const passwd* user = ::getpwnam(options.text("deputy-user").c_str());
  if (user == nullptr) return no_user(options, "deputy-user");
  if (user->pw_uid == 0)
    return invalid_input(options.source("deputy-user") + ": deputies must not run as " +
                         user->pw_name);
  return {};
}

/// The users of /etc/passwd alone: to list a directory service's could take minutes.
Status check_guest_uids(const Options& options) {
  const std::uint64_t first = options.number("guest-uid-base");
  const std::uint64_t end = first + options.number("guest-uid-count");
  if (end > std::uint64_t{UINT32_MAX})
    return invalid_input(options.source("guest-uid-count") +
                         ": too many uids for a range starting at " + std::to_string(first) +
                         " (guest-uid-base)");
  const std::unique_ptr<FILE, int (*)(FILE*)> file(std::fopen("/etc/passwd", "re"), std::fclose);
  while (const passwd* user = file ? ::fgetpwent(file.get()) : nullptr)
    if (user->pw_uid >= first && user->pw_uid < end)
      return invalid_input(options.source("guest-uid-base") + ": guests would run as " +
                           user->pw_name + ", whose uid " + std::to_string(user->pw_uid) +
                           " is in the guest uid range");
  return {};
}

/// Its processes are frozen for each save and live migration (do_suspend in the kernel's
/// drivers/xen/manage.c).
bool runs_in_xen_domu() {
  const auto has = [](const char* file, const char* word) {
    const auto text = read_proc_file(file);
    return text && text->find(word) != std::string::npos;
  };
  return has("/sys/hypervisor/type", "xen") && !has("/proc/xen/capabilities", "control_d");
}

/// A node listens at all of these, by one daemon or the other.
Status check_ports(const Options& options) {
  const std::uint16_t gossip = gossip_port(options.port("control-port"));
  if (options.port("data-port") == options.port("control-port") ||
      options.port("data-port") == gossip)
    return invalid_input(options.source("data-port") + ": " + options.text("data-port") +
                         " is already in use: the control bus uses control-port and the next port");
  return {};
}

Status check_fault_steps(const Options& options) {
  const Status faults = check_faults(options.text("fault"));
  return faults ? Status{} : faults.error().within(options.source("fault"));
}

Result<std::vector<AdoptRule>> adopt_rules(const Options& options) {
  auto rules = parse_adopt_rules(options.text("adopt"));
  if (!rules) return rules.error().within(options.source("adopt"));
  return rules;
}

Result<GuestHours> guest_hours(const Options& options) {
  auto hours = GuestHours::parse(options.text("guest-hours"));
  if (!hours) return hours.error().within(options.source("guest-hours"));
  return hours;
}

Result<std::optional<gid_t>> pause_group(const Options& options) {
  const std::string& name = options.text("pause-group");
  if (name.empty() || is_personal_daemon()) return std::optional<gid_t>();
  if (const group* found = ::getgrnam(name.c_str())) return std::optional(found->gr_gid);
  return invalid_input(options.source("pause-group") + ": group " + name +
                       " does not exist on this machine");
}

}  // namespace

Options daemon_options() {
  Options options("migrated", "[options]",
                  "Start and move this node's jobs, and host guests from other nodes.");
  for (const char* key : {"node-name",
                          "zone",
                          "bind-address",
                          "data-port",
                          "control-port",
                          "state-dir",
                          "run-dir",
                          "members",
                          "admin-key",
                          "deputy-user",
                          "loadd-user",
                          "guest-uid-base",
                          "guest-uid-count",
                          "guest-zones",
                          "send-zones",
                          "allow-root-jobs",
                          "block",
                          "accept-tasks",
                          "wait-for-places",
                          "task-parents",
                          "lease-seconds",
                          "hold-seconds",
                          "pre-copy-from-kb",
                          "newest-protocol",
                          "memory-mb",
                          "max-guests",
                          "max-guests-per-user",
                          "guest-weight",
                          "adopt",
                          "allow-profiles",
                          "freezable-guests",
                          "cache-dir",
                          "cache-size-mb",
                          "use-own-files",
                          "spool-dir",
                          "spool-size-mb",
                          "log-level",
                          "fault",
                          "allow-narrower-cpus"})
    options.use(key);
  options.use("guest-cpus").use("guest-hours").use("pause-group");
  options.use("vm-balancing").use("vm-host");
  options.use("history-moves").use("migrated-metrics-port").operands(0, 0).require_file();
  return options;
}

// Most of it would go wrong only when the first job moves.
std::vector<Error> daemon_objections(const Options& options) {
  std::vector<Error> objections;
  const auto note = [&](const auto& result) {
    if (!result) objections.push_back(result.error());
  };
  note(check_deputy_user(options));
  note(check_guest_uids(options));
  note(check_ports(options));
  note(check_fault_steps(options));
  note(loadd_uid(options));
  note(adopt_rules(options));
  note(guest_hours(options));
  note(pause_group(options));
  return objections;
}

Result<DaemonSettings> daemon_settings(const Options& options) {
  if (const auto objections = daemon_objections(options); !objections.empty())
    return objections.front();
  DaemonSettings s;
  s.node = options.text("node-name");
  s.bind_address = options.text("bind-address");
  s.data_port = options.port("data-port");
  s.control_port = options.port("control-port");
  s.state_dir = options.text("state-dir");
  s.run_dir = options.text("run-dir");
  s.members_path = options.text("members");
  s.admin_key_path = options.text("admin-key");
  DROVER_TRY(s.loadd_uid, loadd_uid(options));
  s.guest_uid_base = static_cast<uid_t>(options.number("guest-uid-base"));
  s.guest_uid_count = static_cast<std::uint32_t>(options.number("guest-uid-count"));
  s.guest_zones = options.names("guest-zones");
  s.send_zones = options.names("send-zones");
  s.allow_root_jobs = options.yes("allow-root-jobs");
  s.allow_profiles = options.text("allow-profiles");
  s.lease = std::chrono::seconds(options.number("lease-seconds"));
  // By default, more than the two minutes for which TCP may wait after the end of an outage.
  constexpr int kLeasesPerHold = 5;
  s.hold = std::chrono::seconds(options.number("hold-seconds"));
  if (s.hold.count() == 0) s.hold = kLeasesPerHold * s.lease;
  s.pre_copy_from_bytes = static_cast<std::uint64_t>(options.number("pre-copy-from-kb")) << 10;
  s.block = options.yes("block");
  s.waits_for_places = options.yes("wait-for-places");
  s.accept_tasks = options.yes("accept-tasks");
  for (const std::string& name : split_words(options.text("task-parents"), ", \t"))
    s.task_parents.push_back(name.substr(name.rfind('/') + 1, kProgramNameBytes));
  s.guests_memory_bytes = options.number("memory-mb") << 20;
  s.max_guests = options.number("max-guests");
  s.max_guests_per_user = options.number("max-guests-per-user");
  s.allow_narrower_cpus = options.yes("allow-narrower-cpus");
  s.guest_weight = static_cast<unsigned>(options.number("guest-weight"));
  s.guest_cpus = static_cast<unsigned>(options.number("guest-cpus"));
  DROVER_TRY(s.guest_hours, guest_hours(options));
  DROVER_TRY(s.pause_group, pause_group(options));
  DROVER_TRY(s.adopt, adopt_rules(options));
  s.freezable_guests =
      options.given("freezable-guests") ? options.yes("freezable-guests") : runs_in_xen_domu();
  s.cache_dir = options.text("cache-dir");
  s.use_own_files = options.yes("use-own-files");
  s.cache_bytes = static_cast<std::uint64_t>(options.number("cache-size-mb")) << 20;
  s.spool_dir = options.given("spool-dir") ? options.text("spool-dir") : s.state_dir + "/spool";
  s.spool_bytes = static_cast<std::uint64_t>(options.number("spool-size-mb")) << 20;
  if (s.spool_bytes == 0) s.no_spool_why = "its home node has no spool (spool-size-mb = 0)";
  s.history_moves = options.number("history-moves");
  s.metrics_port = options.port("migrated-metrics-port");
  DROVER_TRY(s.spawn.program_directory, own_program_directory());
  s.spawn.node = s.node;
  s.spawn.fault = options.text("fault");
  s.spawn.deputy_user = options.text("deputy-user");
  s.spawn.guests_yield = s.guest_weight < kUsualCpuWeight;
  s.spawn.guest_root = s.run_dir;
  s.spawn.debug_switch = s.run_dir + kDebugSwitchFile;
  return s;
}

}  // namespace drover
