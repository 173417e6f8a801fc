// migrated: the parts put together.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "common/daemon_signals.h"
#include "common/local/server.h"
#include "common/net/control_bus.h"
#include "migrate/debug_switch.h"
#include "migrate/migrated/checkpoints/checkpoints.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/lifecycle/job_ends.h"
#include "migrate/migrated/lifecycle/job_resolver.h"
#include "migrate/migrated/lifecycle/job_starts.h"
#include "migrate/migrated/moves/deputy_events.h"
#include "migrate/migrated/node/node_membership.h"
#include "migrate/migrated/node/records.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/peers/data_port.h"
#include "migrate/migrated/peers/peers.h"
#include "migrate/migrated/peers/questions.h"
#include "migrate/migrated/programs/children.h"
#include "migrate/migrated/requests/job_listing.h"
#include "migrate/migrated/requests/job_requests.h"
#include "migrate/migrated/requests/loadd_requests.h"
#include "migrate/migrated/requests/local_requests.h"
#include "migrate/migrated/requests/peer_requests.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/requests/policy_requests.h"
#include "migrate/migrated/requests/process_listing.h"
#include "migrate/migrated/requests/status_requests.h"
#include "migrate/migrated/waiting/waiting_processes.h"

namespace drover {

class Daemon {
 public:
  /// Opens everything: keys, membership list, ports, local socket; finds the jobs and guests of
  /// the daemon before. SIGTERM, SIGINT, SIGHUP and SIGCHLD must be blocked already.
  static Result<std::unique_ptr<Daemon>> open(const DaemonSettings& settings);

  /// Serves until SIGTERM or SIGINT. Deputies and guests with a body live on after it; but
  /// the daemon of a personal cluster first brings its jobs home and sends its guests away.
  Status run();

 private:
  Daemon(const DaemonSettings& settings, std::unique_ptr<EventLoop> loop, NodeKeys keys,
         OwnedFd claim);

  // The start, in order.
  Status start(bool keys_were_missing);
  Status open_records();
  Status open_bus(bool keys_were_missing);
  Status open_parts();
  void open_moves();
  void resume();
  void resume_job(const JobPtr& job);
  void distrust_strangers();
  Status open_local_socket();

  // What concerns several parts.
  void distrust(const std::string& node);
  void count();
  void write_down_jobs();
  Status give_node_back();

  // A part has references only to those above it, which are destroyed after it. What leads
  // downwards (callbacks and hooks) is not used before open_parts() has returned, nor by
  // destructors.
  DaemonSettings settings_;
  OwnedFd claim_;  // to the run directory
  std::unique_ptr<EventLoop> loop_;
  NodeKeys keys_;
  NodeContext context_;
  DebugSwitch debug_{settings_.spawn.debug_switch};
  std::optional<ControlBus> bus_;
  std::optional<NodeMembership> membership_;
  std::unique_ptr<Children> children_;
  std::optional<RecordStore> job_records_;
  std::optional<RecordStore> guest_records_;
  std::optional<RecordStore> descendant_records_;
  std::optional<RecordStore> checkpoint_records_;
  JobRegistry jobs_;
  std::optional<DescendantWatch> descendants_;
  std::optional<Dialler> dialler_;
  std::optional<Peers> peers_;
  std::unique_ptr<Questions> questions_;
  std::optional<GuestPlaces> places_;
  std::unique_ptr<Journal> journal_;
  std::optional<PlaceHandshake> handshake_;
  std::optional<RemotePlaces> remote_places_;
  std::optional<Deputies> deputies_;
  std::optional<Moves> moves_;
  std::optional<Returns> returns_;
  std::optional<Recalls> recalls_;
  std::optional<Recoveries> recoveries_;
  std::optional<DeputyEvents> deputy_events_;
  std::optional<JobTasks> tasks_;
  std::optional<JobStarts> starts_;
  std::optional<JobEnds> ends_;
  std::optional<JobResolver> resolver_;
  std::optional<CheckpointedJobs> checkpointed_;
  std::optional<Checkpoints> checkpoints_;
  std::optional<WaitingProcesses> waiting_;

  std::optional<PeerRequests> peer_requests_;
  std::unique_ptr<DataPort> data_port_;

  Permissions permissions_;
  std::optional<CheckpointRequests> checkpoint_requests_;
  std::optional<JobRequests> job_requests_;
  std::optional<JobListing> job_listing_;
  std::optional<JobReports> job_reports_;
  std::optional<ProcessListing> process_listing_;
  std::optional<PolicyRequests> policy_requests_;
  std::optional<StatusRequests> status_requests_;
  std::optional<LoaddRequests> loadd_requests_;
  std::optional<NodeOrders> orders_;
  std::unique_ptr<LocalServer> local_;

  DaemonSignals signals_;
  EventLoop::Hold membership_timer_;
  EventLoop::Hold journal_timer_;
  std::jthread spool_keeper_;
};

}  // namespace drover
