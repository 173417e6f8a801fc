// What migrated is told by its configuration, and what it shares among its parts.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/cluster/identity.h"
#include "common/cluster/membership.h"
#include "common/config.h"
#include "common/event_loop.h"
#include "common/net/control_bus.h"
#include "migrate/migrated/node/adopt_rule.h"
#include "migrate/migrated/node/cluster_cpus.h"
#include "migrate/migrated/node/guest_hours.h"
#include "migrate/migrated/node/node_policy.h"
#include "migrate/migrated/programs/spawn.h"
#include "migrate/process_status.h"

namespace drover {

struct DaemonSettings {
  std::string node;
  std::string bind_address;
  std::uint16_t data_port = 0;
  std::uint16_t control_port = 0;
  std::string state_dir;
  std::string run_dir;
  std::string members_path;
  std::string admin_key_path;
  std::optional<uid_t>
      loadd_uid;  ///< who may move jobs automatically; nobody if there is no such user
  uid_t guest_uid_base = 0;
  std::uint32_t guest_uid_count = 0;
  std::vector<std::string> guest_zones;
  std::vector<std::string> send_zones;
  bool allow_root_jobs = false;
  std::string allow_profiles;
  MayLeave may_leave() const { return {allow_root_jobs, allow_profiles}; }
  std::chrono::seconds lease{0};  ///< for which a body runs without a word from here
  std::chrono::seconds hold{0};   ///< for which a job is held whose node has fallen silent
  std::uint64_t pre_copy_from_bytes = 0;
  bool block = false;
  bool accept_tasks = false;
  bool waits_for_places = false;
  std::vector<std::string> task_parents;
  std::uint64_t guests_memory_bytes = 0;  ///< 0: no more limit than the node's own
  std::size_t max_guests = 0;
  std::size_t max_guests_per_user = 0;
  bool allow_narrower_cpus = false;
  unsigned guest_weight = 0;  ///< of all guests together, where a process group of the node has 100
  unsigned guest_cpus = 0;    ///< 0: no limit
  GuestHours guest_hours;
  std::optional<gid_t> pause_group;
  std::vector<AdoptRule> adopt;
  bool freezable_guests = false;
  std::string cache_dir;
  std::uint64_t cache_bytes = 0;
  bool use_own_files = false;
  /// Whether vmbalanced is to drain this node, too, by the file as it is now.
  std::function<bool()> balances_vms = [] { return false; };
  std::string spool_dir;
  std::uint64_t spool_bytes = 0;
  std::string no_spool_why;  ///< empty if there is a spool
  std::uint64_t history_moves = 0;
  std::uint16_t metrics_port = 0;
  SpawnSettings spawn;
};

/// The options that migrated understands.
Options daemon_options();
/// All that migrated refuses in them, once parsed, beyond the form of each value.
std::vector<Error> daemon_objections(const Options& options);
/// Their values, or the first of those objections.
Result<DaemonSettings> daemon_settings(const Options& options);

/// What every part of the daemon works with. The membership list is replaced as a whole.
struct NodeContext {
  EventLoop& loop;
  const DaemonSettings& settings;
  const NodeKeys& keys;
  std::shared_ptr<const Membership> membership;
  std::string estranged{};  ///< why no other node talks to this one, by its keys; empty if they may
  NodePolicy policy{};
  ClusterCpus cpus{CpuProfile::own(settings.allow_narrower_cpus), settings.state_dir + kCpusFile};
  FoundAddresses found{};  ///< by loadd
};

}  // namespace drover
