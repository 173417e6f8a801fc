// loadd: the parts put together.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/daemon_signals.h"
#include "common/event_loop.h"
#include "common/local/server.h"
#include "common/owned_fd.h"
#include "loadd/cpu_count_file.h"
#include "loadd/gossip/gossip_port.h"
#include "loadd/job_exits.h"
#include "loadd/loadd_metrics.h"
#include "loadd/migrated_calls.h"
#include "loadd/node_objections.h"
#include "loadd/physical_host.h"
#include "loadd/placement/guest_eviction.h"
#include "loadd/placement/look_pace.h"
#include "loadd/program_store.h"
#include "loadd/queue_server.h"
#include "loadd/scheduler.h"
#include "loadd/sensors/sensors.h"
#include "loadd/sensors/tcp_links.h"
#include "loadd/settings.h"

namespace drover {

class LoadDaemon {
 public:
  /// Takes the local socket and measures the machine, then becomes its own user for good. SIGTERM,
  /// SIGINT and SIGHUP must be blocked already, and there must be one thread.
  static Result<std::unique_ptr<LoadDaemon>> open(const LoaddSettings& settings);

  /// Serves until SIGTERM or SIGINT, then says farewell to the other nodes.
  Status run();

 private:
  using Clock = std::chrono::steady_clock;

  /// For what migrated answers at once.
  static constexpr std::chrono::seconds kSoon{5};
  /// A move may have gigabytes to carry.
  static constexpr std::chrono::hours kForMoves{6};
  /// After a job has started a program, jobs are looked at so often and so long: one that is not
  /// known is to leave as soon as that pays.
  static constexpr std::chrono::milliseconds kLooks{200};
  static constexpr std::chrono::seconds kLooksOn{5};

  static local::JobList merged(const MigratedCalls::Replies& replies);

  LoadDaemon(const LoaddSettings& settings, std::unique_ptr<EventLoop> loop,
             std::unique_ptr<Sensors> sensors);
  Status start();

  // Its place among the nodes.
  void identify();
  Status join(const Ed25519Key& key, const local::LoaddIdentity& identity);
  void refresh_membership();
  void reread_membership();
  void offer_membership(const std::string& file);
  NodeVector own_vector() const;
  void tell_hosts();
  void heard_host(const std::string& from, std::uint64_t host);

  // Once a period.
  void beat();
  void heard_status(const Result<MigratedCalls::Replies>& replies);
  void heard_jobs(const MigratedCalls::Replies& replies);
  void measure_links();
  void tell_of_period(const std::vector<KnownNode>& nodes);
  void relieve_node();
  void tell_addresses();
  void log_other_protocols(const std::vector<KnownNode>& nodes);
  void tell_cpus(const std::vector<KnownNode>& nodes);
  local::Request list_request() const;
  std::vector<KnownNode> nodes_to_choose() const;
  std::vector<KnownNode> some_nodes() const;
  /// Empty while this node may not decide.
  std::vector<KnownNode> nodes_if_member() const;
  void order(const MoveOrder& move);

  // Between the periods (daemon_starts.cpp).
  void look_for_started();
  void await_starts();
  void jobs_have_started();
  void glance_at_jobs(local::JobList list);
  void await_execs();
  void place_executed(const local::JobList& list);

  // What is asked (daemon_answers.cpp).
  using Replies = LocalServer::Replies;
  void asked(const PeerCredentials& who, const local::Request& request, LocalServer::Answer answer);
  /// Also updates `cpu_count_`, so that a shell never reads an older count than mosrun was told.
  Result<Replies> list_nodes();
  Result<Replies> best_node(const PeerCredentials& who, const local::BestNode& request);
  Result<Replies> explain(const PeerCredentials& who, pid_t pid) const;
  Result<Replies> take_slots(const PeerCredentials& who, const local::TakeSlots& request);
  Result<Replies> tune(const PeerCredentials& who, const local::Tune& request);
  Result<Replies> join_anew(const PeerCredentials& who);
  local::Node describe(const KnownNode& node) const;
  Status joined() const;
  bool is_administrator(const PeerCredentials& who) const;

  LoaddSettings settings_;
  std::unique_ptr<EventLoop> loop_;
  std::unique_ptr<Sensors> sensors_;
  MigratedCalls calls_;
  std::unique_ptr<LocalServer> local_;
  std::unique_ptr<GossipPort> port_;  // once migrated has said who we are
  std::string trouble_;               // why it is not
  std::uint64_t identity_ = 0;        // the number of the last question who this node is
  std::string membership_stamp_;
  PhysicalHost host_;
  EventLoop::Hold host_timer_;
  JobExits exits_;
  CpuCountFile cpu_count_;
  TcpLinks links_;
  bool has_warned_of_links_ = false;
  ProgramStore program_store_;
  EventLoop::Hold program_timer_;
  Scheduler scheduler_;
  Balancer& balancer_ = scheduler_.balancer();
  GuestEviction eviction_;
  QueueServer queue_;
  LoaddMetrics metrics_;
  NodeObjections objections_;
  std::map<std::string, std::uint32_t> logged_protocols_;  // by node
  Load load_;
  std::uint64_t beats_ = 0;                  ///< measurements
  std::optional<local::NodeStatus> status_;  // as migrated last said; nothing while it is silent
  CpuProfile cpu_;                           // as it last said
  bool may_know_addresses_ = true;           // migrated, of nodes that were found elsewhere
  std::map<std::string, CpuProfile> told_cpus_;  // that it has been told of, by the node
  bool looking_ = false;                         // the same, for what jobs have started
  bool awaiting_ = false;                        // and for the next start
  std::uint64_t starts_ = 0;                     // that it has told of
  local::JobList adoptable_;                     // as of the last beat
  bool asking_ = false;                          // migrated has not answered yet
  DaemonSignals signals_;
  EventLoop::Hold beat_;
  Clock::time_point last_started_{};      // when something was seen that a job has started
  std::optional<EventLoop::Hold> looks_;  // for more of that
  Clock::time_point last_list_{};         // when one of jobs came
  LookPace pace_;
  // The programs whose execs migrated is to tell; nothing while it is not asked.
  std::optional<std::vector<ProgramHistory::Program>> awaited_;
  std::uint64_t exec_question_ = 0;  // the number of the last
  EventLoop::Hold membership_timer_;
  EventLoop::Hold next_try_;
};

}  // namespace drover
