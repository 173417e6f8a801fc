// vmbalanced: the parts put together.
#pragma once

#include <csignal>
#include <future>
#include <list>
#include <map>
#include <stop_token>

#include "loadd/vmbalanced/host_sampler.h"
#include "loadd/vmbalanced/live_migration.h"
#include "loadd/vms/vm_balancer.h"
#include "loadd/vms/vm_move_log.h"

namespace drover {

/// Its destructor waits for hosts that do not answer.
class VmDaemon {
 public:
  VmDaemon(VmSettings settings, VmMoveLog log);

  /// Until one of the signals comes, which all threads must have blocked.
  void run(const sigset_t& stop_signals);

 private:
  struct Host {
    std::string node;
    HostSampler sampler;
    std::future<Result<HostSample>> sample{};  ///< valid between rounds only if it is late
  };

  void round();
  std::vector<HostView> view_hosts(const Result<local::NodeList>& nodes);
  Result<local::NodeList> ask_loadd();
  LiveMigration migration_under_way() const;
  void collect_migration(std::chrono::seconds timeout);
  void abandon_migration();
  void publish(const std::vector<HostView>& hosts, const std::string& leader);
  /// Logs a condition when it begins or changes; an empty one has ended.
  void report(const std::string& subject, const std::string& condition);

  VmSettings settings_;
  VmMoveLog log_;
  VmBalancer balancer_;
  PlacementSettings placement_;
  std::list<Host> hosts_;
  std::stop_source stop_;
  std::future<Status> migration_;
  std::list<std::future<Status>> abandoned_;  // to destroy one would wait for it
  std::map<std::string, std::string> reported_;
};

}  // namespace drover
