#include "migrate/migrated/daemon.h"

#include <chrono>
#include <set>
#include <utility>

#include "common/durable_file.h"
#include "common/local/client.h"
#include "common/log.h"
#include "common/privileges.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/jobs/job_store.h"
#include "migrate/migrated/moves/spool_keeper.h"
#include "migrate/migrated/node/adopt_rule.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kMembershipCheck{1};

Result<NodePolicy> load_policy(const DaemonSettings& settings) {
  DROVER_TRY(std::string boot, own_boot_id());
  return NodePolicy::load(settings.state_dir + kPolicyFile, std::move(boot), settings.block);
}

void save_policy_if_unsaved(NodePolicy& policy) {
  if (policy.saved()) return;
  policy.save();
  if (policy.saved()) log_info("policy: saved");
}

void make_spool(DaemonSettings& settings) {
  if (!settings.no_spool_why.empty()) return;
  const Status made = make_deputies_directory(settings.spawn, settings.spool_dir);
  if (made) return;
  log_warn("spool-dir: {}; jobs will not survive the loss of a node", made.error().message());
  settings.no_spool_why = "its home node has no spool: " + made.error().message();
}

void warn_of_missing_features(const DaemonSettings& settings) {
  if (!settings.loadd_uid)
    log_warn("loadd-user does not exist; jobs will not be moved automatically");
  if (!has_time_namespaces()) log_warn("not accepting guests: this kernel has no time namespaces");
  if (!settings.adopt.empty() && !tracing_is_free())
    log_warn("adopt: disabled because Yama restricts tracing (kernel.yama.ptrace_scope)");
}

}  // namespace

Result<std::unique_ptr<Daemon>> Daemon::open(const DaemonSettings& settings) {
  DROVER_CHECK(make_directories(settings.run_dir, 0755));
  DROVER_TRY(OwnedFd claim, claim_run_directory(settings.run_dir));
  if (const Status made = make_deputies_directory(settings.spawn, settings.cache_dir); !made)
    return made.error().within("cache-dir");
  DROVER_TRY(auto loop, EventLoop::create());
  const std::string directory = settings.state_dir + NodeMembership::kKeysDirectory;
  const auto old_keys = NodeKeys::load(directory);
  DROVER_TRY(NodeKeys keys, NodeKeys::load_or_create(directory));
  std::unique_ptr<Daemon> daemon(
      new Daemon(settings, std::move(loop), std::move(keys), std::move(claim)));
  DROVER_CHECK(daemon->start(/*keys_were_missing=*/!old_keys));
  return daemon;
}

Status Daemon::run() {
  if (context_.estranged.empty())
    log_info("node {} is up: data port {}, control port {}", settings_.node, data_port_->port(),
             bus_->port());
  Status ran = loop_->run();
  if (ran && is_personal_daemon()) ran = give_node_back();
  places_->abandon();
  write_down_jobs();
  save_policy_if_unsaved(context_.policy);
  deputies_->save_orders();
  return ran;
}

// No migrated comes after this one. Guests that do not leave are recovered by their home; this
// node's own jobs are awaited for as long as it takes.
Status Daemon::give_node_back() {
  const PeerCredentials self{::getpid(), ::geteuid(), ::getegid()};
  bool have_guests_left = false, are_jobs_home = false;
  policy_requests_->expel(self, [&](const auto&) {
    have_guests_left = true;
    loop_->stop();
  });
  for (bool is_asking = false; !have_guests_left || !are_jobs_home;) {
    if (!are_jobs_home && !std::exchange(is_asking, true))
      policy_requests_->bring(self, [&](const Result<LocalServer::Replies>& brought) {
        if (!brought) log_warn("waiting for jobs to come home: {}", brought.error().message());
        are_jobs_home = brought.ok();
        is_asking = false;
        loop_->stop();
      });
    DROVER_CHECK(loop_->run());
  }
  return {};
}

Daemon::Daemon(const DaemonSettings& settings, std::unique_ptr<EventLoop> loop, NodeKeys keys,
               OwnedFd claim)
    : settings_(settings),
      claim_(std::move(claim)),
      loop_(std::move(loop)),
      keys_(std::move(keys)),
      context_{*loop_, settings_, keys_, nullptr},
      jobs_(settings_.node, [](pid_t pid) { return read_process(pid); }),
      permissions_(settings_.loadd_uid) {}

Status Daemon::start(bool keys_were_missing) {
  DROVER_TRY(signals_,
             DaemonSignals::watch(
                 *loop_, [this] { membership_->reread(); },
                 [](int signal) {
                   log_info("stopping on signal {}{}", signal,
                            is_personal_daemon() ? "" : "; jobs that are away keep running there");
                 }));
  DROVER_CHECK(open_records());
  DROVER_TRY(context_.policy, load_policy(settings_));
  context_.policy.take_time(std::time(nullptr), settings_.guest_hours);
  warn_of_missing_features(settings_);
  make_spool(settings_);
  spool_keeper_ = start_spool_keeper(settings_);
  descendants_.emplace(*loop_, jobs_, *descendant_records_);
  DROVER_TRY(children_, Children::create(*loop_));
  DROVER_CHECK(open_bus(keys_were_missing));
  DROVER_CHECK(open_parts());
  membership_->refresh();
  membership_timer_ = loop_->every(kMembershipCheck, [this] {
    membership_->refresh();
    membership_->save_if_unsaved();
    policy_requests_->follow_clock();
    save_policy_if_unsaved(context_.policy);
  });
  resume();
  return open_local_socket();
}

Status Daemon::open_records() {
  const std::string directory = settings_.run_dir + "/records";
  DROVER_TRY(const std::string boot, own_boot_id());
  DROVER_TRY(job_records_, RecordStore::open(directory + "/jobs", boot));
  DROVER_TRY(guest_records_, RecordStore::open(directory + "/guests", boot));
  DROVER_TRY(descendant_records_, RecordStore::open(directory + "/descendants", boot));
  DROVER_TRY(checkpoint_records_, RecordStore::open(directory + "/checkpoints", boot));
  store_jobs_in(*job_records_, jobs_);
  return {};
}

/// With an empty membership list: the real one is read when all who act on it are there.
Status Daemon::open_bus(bool keys_were_missing) {
  DROVER_TRY(Membership nobody, Membership::create());
  context_.membership = std::make_shared<const Membership>(std::move(nobody));
  DROVER_TRY(bus_, ControlBus::open(keys_, context_.membership, settings_.bind_address,
                                    settings_.control_port));
  membership_.emplace(context_, *bus_, keys_were_missing,
                      [this](const std::string& node) { distrust(node); });
  return {};
}

/// All that moves jobs and hosts guests, and what other nodes reach it by.
Status Daemon::open_parts() {
  dialler_.emplace(*loop_);
  peers_.emplace(context_, *dialler_);
  DROVER_TRY(questions_,
             Questions::create(*loop_, *bus_,
                               [this](const std::string& from, const peer::PeerMessage& message) {
                                 if (message.has_order())
                                   return std::optional(orders_->take(from, message.order()));
                                 return peer_requests_->dispatch(from, message);
                               }));
  places_.emplace(context_, *children_, *dialler_, *peers_, *questions_, *guest_records_);
  DROVER_TRY(journal_, Journal::open(*loop_, settings_));
  places_->table().on_exit(
      [this](local::EndedJob guest) { journal_->history().add(std::move(guest)); });
  handshake_.emplace(context_, *dialler_, *peers_, *questions_);
  open_moves();
  tasks_.emplace(context_, *children_, jobs_, *descendants_, *handshake_, *questions_, *journal_);
  peer_requests_.emplace(*peers_, jobs_, *places_, *deputies_, *recalls_);
  journal_timer_ = loop_->every(Journal::kPeriod, [this] { count(); });
  starts_.emplace(*loop_, jobs_, *moves_, *tasks_, descendants_->execs());
  ends_.emplace(*loop_, jobs_, *moves_, *returns_, *journal_, *starts_);
  resolver_.emplace(settings_, jobs_, *ends_);
  checkpointed_.emplace(jobs_, *descendants_, *checkpoint_records_);
  checkpoints_.emplace(context_, *checkpointed_, jobs_, *moves_, *journal_);
  waiting_.emplace(
      context_, *children_, jobs_, *descendants_, *tasks_,
      WaitingProcesses::Hooks{
          .has_checkpoints =
              [this](const JobRoot& root) { return checkpointed_->of_root(root) != nullptr; },
          .hurry = [this](const Job& job) { moves_->hurry(job); }});
  DROVER_TRY(data_port_, DataPort::open(*loop_, settings_.bind_address, settings_.data_port,
                                        [this](OwnedFd socket, const Preamble& preamble) {
                                          peer_requests_->accept(std::move(socket), preamble);
                                        }));
  return {};
}

void Daemon::open_moves() {
  remote_places_.emplace(context_, jobs_, *handshake_, *questions_);
  deputies_.emplace(context_, *children_);
  const Moves::Hooks of_moves{
      .is_wanted_home = [this](const Job& job) { return checkpoints_->wants_home(job); },
      .is_distrusted = [this](const Job& job) { return recalls_->is_distrusted(job); },
      .must_leave = [this](const Job& job) { return recalls_->must_leave(job); },
      .brought_home = [this](const Job& job) { recalls_->forget(job); },
      .ended_outward = [this] { recalls_->bring_home(); }};
  moves_.emplace(context_, jobs_, *remote_places_, *deputies_, *journal_, of_moves);
  returns_.emplace(context_, jobs_, *moves_);
  recalls_.emplace(context_, jobs_, *questions_, *deputies_, *moves_, *returns_);
  recoveries_.emplace(context_, jobs_, *remote_places_, *deputies_, *moves_, *recalls_);
  const DeputyEvents::Hooks of_events{
      .deputy_gone = [this](const JobPtr& job) { ends_->end_if_over(job); },
      .end_job = [this](const Job& job) { checkpointed_->end_after_loss(job); },
      .stops_process =
          [this](const Job& job) {
            waiting_->hand_over(job);
            tasks_->stop_following(job.pid);
          },
      .pause_begins = [this](const Job& job) { waiting_->make_way(job); },
      .has_let_go = [this](const Job& job) { waiting_->take_back(job); }};
  deputy_events_.emplace(context_, jobs_, *journal_, *deputies_, *moves_, *returns_, *recalls_,
                         *recoveries_, of_events);
}

/// Takes up what the previous migrated has left: jobs, guests, and trust in their nodes.
void Daemon::resume() {
  checkpointed_->resume();
  for_each_stored_job(*job_records_, [this](Job job) { jobs_.restore(std::move(job)); });
  // Only now: what has become of one process concerns the records of others.
  for (const JobPtr& job : jobs_.jobs()) resume_job(job);
  descendants_->resume();
  tasks_->resume();
  checkpoints_->look();
  places_->resume();
  places_->recalls().drain();
  distrust_strangers();
}

void Daemon::resume_job(const JobPtr& job) {
  ends_->resume(job);
  deputy_events_->resume(job);
  starts_->resume(*job);
  ends_->end_if_over(job);
}

/// Who was dropped from the membership list while there was no migrated.
void Daemon::distrust_strangers() {
  if (context_.membership->members().empty()) return;
  std::set<std::string> nodes = places_->table().homes();
  for (const JobPtr& job : jobs_.jobs())
    if (job->where != settings_.node) nodes.insert(job->where);
  for (const std::string& node : nodes)
    if (!context_.membership->active(node)) distrust(node);
}

Status Daemon::open_local_socket() {
  checkpoint_requests_.emplace(context_, permissions_, *checkpointed_, *checkpoints_, *journal_);
  job_requests_.emplace(context_, permissions_, jobs_, *descendants_, *moves_, *starts_, *ends_,
                        *resolver_, *checkpoint_requests_, *tasks_);
  job_listing_.emplace(settings_, permissions_, jobs_, *descendants_, *moves_, *returns_,
                       *resolver_, *checkpointed_, *tasks_);
  job_reports_.emplace(*loop_, settings_, jobs_);
  process_listing_.emplace(settings_, permissions_, jobs_, *descendants_, *moves_, *ends_,
                           *job_reports_);
  policy_requests_.emplace(context_, permissions_, debug_, *places_, *recalls_, *tasks_);
  status_requests_.emplace(context_, debug_, permissions_, *membership_, jobs_, journal_->history(),
                           *places_, *recalls_);
  loadd_requests_.emplace(context_, permissions_, *membership_, *job_reports_);
  orders_.emplace(context_, permissions_, *questions_, *policy_requests_, *status_requests_);
  const LocalHandlers handlers{
      permissions_,          *descendants_,    *tasks_,           *job_requests_,
      *checkpoint_requests_, *job_listing_,    *process_listing_, *policy_requests_,
      *status_requests_,     *loadd_requests_, *orders_,          journal_->history()};
  DROVER_TRY(local_, LocalServer::open(*loop_, local_socket_path(settings_.run_dir, kMigrated),
                                       std::bind_front(dispatch_request, handlers),
                                       [this](const PeerCredentials& who) {
                                         // loadd hangs up several times a second.
                                         if (permissions_.caller(who) != Caller::kLoadd)
                                           starts_->program_started(who.pid);
                                       }));
  return local_->listen(status_socket_path(settings_.run_dir));
}

void Daemon::distrust(const std::string& node) {
  log_warn("{} is no longer trusted", node);
  recalls_->distrust(node);
  tasks_->recall_from(node, node + " has been revoked");
  peers_->drop(node);
  places_->table().end_guests_of(node);
}

void Daemon::count() {
  auto jobs = jobs_.ended(EventLoop::Clock::now());
  for (JobPtr& job : jobs_.jobs()) jobs.push_back(std::move(job));
  journal_->count(jobs, places_->table().all().size());
}

/// For the next life. What deputies count is written down at such moments only: they tell it
/// again.
void Daemon::write_down_jobs() {
  for (const JobPtr& job : jobs_.jobs()) jobs_.changed(*job);
  descendants_->refresh();
  descendants_->write_down();
}

}  // namespace drover
