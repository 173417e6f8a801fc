#include "loadd/daemon.h"

#include <sys/prctl.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <random>
#include <set>
#include <utility>

#include "common/clock.h"
#include "common/durable_file.h"
#include "common/local/client.h"
#include "common/local/messages.h"
#include "common/local/vm_status.h"
#include "common/log.h"
#include "common/version.h"
#include "loadd/privileges.h"

namespace drover {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr seconds kMembershipCheck{1};
constexpr seconds kNextTry{1};
constexpr int kTriesSkipped = 10;
/// Of more nodes than that not all are compared every second.
constexpr std::size_t kFewNodes = 500;

std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32) | device();
}

/// Signal 0 only asks (kill(2)), and EPERM means that the process exists.
bool process_exists(pid_t pid) { return ::kill(pid, 0) == 0 || errno != ESRCH; }

}  // namespace

Result<std::unique_ptr<LoadDaemon>> LoadDaemon::open(const LoaddSettings& settings) {
  DROVER_TRY(auto loop, EventLoop::create());
  DROVER_TRY(auto sensors, Sensors::open(sensor_settings(settings)));
  std::unique_ptr<LoadDaemon> daemon(new LoadDaemon(settings, std::move(loop), std::move(sensors)));
  DROVER_CHECK(daemon->start());
  return daemon;
}

LoadDaemon::LoadDaemon(const LoaddSettings& settings, std::unique_ptr<EventLoop> loop,
                       std::unique_ptr<Sensors> sensors)
    : settings_(settings),
      loop_(std::move(loop)),
      sensors_(std::move(sensors)),
      calls_(*loop_, settings_.run_dir),
      scheduler_({settings_.node, settings_.send_zones}, {}, random_seed(), process_exists),
      queue_(*loop_, StartQueue(settings_.node, random_seed()), balancer_,
             [this] { return status_ ? nodes_if_member() : std::vector<KnownNode>(); }),
      metrics_(settings_.node) {}

Status LoadDaemon::start() {
  DROVER_TRY(signals_, DaemonSignals::watch(
                           *loop_, [this] { reread_membership(); },
                           [](int signal) { log_info("exiting on signal {}", signal); }));
  DROVER_CHECK(make_directories(settings_.run_dir, 0755));
  DROVER_TRY(local_,
             LocalServer::open(
                 *loop_, local_socket_path(settings_.run_dir, kLoadd),
                 [this](const PeerCredentials& who, const local::Request& request,
                        LocalServer::Answer answer) { asked(who, request, std::move(answer)); },
                 [this](const PeerCredentials& who) { queue_.caller_gone(who.pid); }));
  program_store_.open(settings_.state_dir + "/programs", scheduler_.records());
  program_timer_ =
      loop_->every(std::chrono::minutes(1), [this] { program_store_.save(scheduler_.records()); });
  DROVER_TRY(cpu_count_, CpuCountFile::open(settings_.run_dir));
  DROVER_CHECK(become_user(settings_.user));
  // The keys of this node's gossip will be in this memory.
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
  metrics_.serve(settings_.metrics_port);
  beat();
  return {};
}

Status LoadDaemon::run() {
  log_info("node {} measures load with {}", settings_.node, sensors_->source());
  Status ran = loop_->run();
  program_store_.save(scheduler_.records());
  return ran;
}

void LoadDaemon::reread_membership() {
  membership_stamp_.clear();
  refresh_membership();
}

/// Asks migrated who this node is to others, until it says so: it may not have started yet, or have
/// no membership list.
void LoadDaemon::identify() {
  auto key = Ed25519Key::generate();
  if (!key) return log_error("signing key: {}", key.error().message());
  local::Request request;
  request.mutable_certify_loadd()->set_signing_key(to_field(key->public_key()));
  next_try_.reset();
  calls_.ask(
      request,
      [this, key = *key, identity = ++identity_](const Result<MigratedCalls::Replies>& replies) {
        // Asked again meanwhile: only the last incarnation is this one's.
        if (identity != identity_) return;
        const Status joined =
            replies ? join(key, replies->front().loadd_identity()) : Status(replies.error());
        if (joined) return;
        if (trouble_ != joined.error().message())
          log_warn("not in the cluster yet: {}", trouble_ = joined.error().message());
        // migrated stores and tells each incarnation: no new one every second for the same trouble.
        next_try_ = loop_->every(kNextTry, [this, skip = replies ? kTriesSkipped : 0]() mutable {
          if (skip-- <= 0 || file_stamp(settings_.members_path) != membership_stamp_) identify();
        });
      },
      kSoon);
}

Status LoadDaemon::join(const Ed25519Key& key, const local::LoaddIdentity& identity) {
  membership_stamp_ = file_stamp(settings_.members_path);
  DROVER_TRY(const LoaddCertificate certificate,
             parse_certificate(field_bytes(identity.certificate())));
  const ByteView secret = field_bytes(identity.gossip_secret());
  if (secret.size() != 32) return malformed("migrated's reply contains no gossip key");
  DROVER_TRY(const CurveKeys gossip, CurveKeys::from_secret(secret.first<32>()));
  DROVER_TRY(const Ed25519PublicKey admin, load_admin_public_key(settings_.admin_key_path));
  DROVER_TRY(const std::string members,
             read_small_file(settings_.members_path, kMaxMembershipBytes));
  port_.reset();  // it has the port
  DROVER_TRY(port_, GossipPort::open(*loop_, {}, {settings_.node, gossip, key, certificate},
                                     members, admin, settings_.bind_address, settings_.gossip_port,
                                     {[this] { return own_vector(); },
                                      [this](const std::string& file) { offer_membership(file); },
                                      std::bind_front(&LoadDaemon::heard_host, this)}));
  // The first member is home, where a job may be waiting to hear of this node.
  if (settings_.is_personal) port_->meet(port_->gossip().members().list().members().front().name);
  membership_timer_ = loop_->every(kMembershipCheck, [this] { refresh_membership(); });
  host_timer_ = loop_->every(kVmPeriod, [this] { tell_hosts(); });
  log_info("joined the cluster, incarnation {}", certificate.incarnation);
  return {};
}

/// Takes a list into force that an administrator, or migrated, has put in place.
void LoadDaemon::refresh_membership() {
  const std::string stamp = file_stamp(settings_.members_path);
  if (stamp == membership_stamp_ || !port_) return;
  membership_stamp_ = stamp;
  const auto file = read_small_file(settings_.members_path, kMaxMembershipBytes);
  const Status used = file ? port_->set_membership(*file) : Status(file.error());
  if (!used) log_warn("ignoring membership list: {}", used.error().message());
}

void LoadDaemon::offer_membership(const std::string& file) {
  local::Request request;
  request.mutable_offer_membership()->set_file(file);
  calls_.ask(
      request,
      [](const Result<MigratedCalls::Replies>& taken) {
        if (!taken) log_warn("membership list not stored: {}", taken.error().message());
      },
      kSoon);
}

/// Measures, hears from migrated how its jobs are, and decides; and again after a period.
void LoadDaemon::beat() {
  const std::chrono::duration<double> period(balancer_.settings().balance_period);
  beat_ = loop_->after(std::chrono::duration_cast<milliseconds>(period), [this] { beat(); });
  ++beats_;
  if (const auto load = sensors_->measure(Clock::now().time_since_epoch()))
    load_ = *load;
  else
    log_warn("load: {}", load.error().message());
  if (status_ && status_->speed() > 0) load_.speed = status_->speed();
  measure_links();
  metrics_.load(own_vector());
  // One that is slow is not asked again before it has answered.
  if (asking_) return;
  asking_ = true;
  local::Request status;
  status.mutable_status();
  calls_.ask(
      status, [this](const Result<MigratedCalls::Replies>& replies) { heard_status(replies); },
      kSoon);
}

// Without jobs only the round trips are of interest, and those change seldom.
void LoadDaemon::measure_links() {
  constexpr std::uint64_t kBeatsWhileIdle = 5;
  if (!port_ || (scheduler_.jobs().empty() && beats_ % kBeatsWhileIdle != 0)) return;
  const auto connections = list_tcp_connections();
  if (connections)
    balancer_.costs().take_links(
        Clock::now(), links_.sample(Clock::now(), *connections, port_->names_by_address()));
  else if (!std::exchange(has_warned_of_links_, true))
    log_warn("cannot measure the links to other nodes: {}; see bandwidth in mosctl tune",
             connections.error().message());
}

void LoadDaemon::heard_status(const Result<MigratedCalls::Replies>& replies) {
  // Any earlier, and this node's first report to others would say that it has no migrated.
  if (identity_ == 0) identify();
  status_.reset();
  if (!replies) {
    asking_ = false;
    return;
  }
  status_ = replies->front().status();
  balancer_.spare_home(status_->spare());
  cpu_ = CpuProfile::decode(field_bytes(status_->cpu()));
  balancer_.set_levels(cpu_level_of(cpu_.features),
                       cpu_level_numbered(status_->cpu_level()).value_or(CpuLevel::kV1));
  sensors_->leave_out({status_->daemons().begin(), status_->daemons().end()});
  relieve_node();
  calls_.ask(
      list_request(),
      [this](const Result<MigratedCalls::Replies>& listed) {
        asking_ = false;
        if (listed) heard_jobs(*listed);
      },
      kSoon);
}

local::Request LoadDaemon::list_request() const {
  constexpr milliseconds kOnItsWay{100};
  local::Request request;
  const auto since = std::min<Clock::duration>(Clock::now() - last_list_, kSoon) + kOnItsWay;
  request.mutable_list_jobs()->set_ended_within_ms(
      static_cast<std::uint64_t>(std::chrono::ceil<milliseconds>(since).count()));
  return request;
}

local::JobList LoadDaemon::merged(const MigratedCalls::Replies& replies) {
  local::JobList all;
  for (const local::Reply& reply : replies) all.MergeFrom(reply.jobs());
  return all;
}

void LoadDaemon::heard_jobs(const MigratedCalls::Replies& replies) {
  const local::JobList all = merged(replies);
  last_list_ = Clock::now();
  adoptable_.Clear();
  for (const local::Job& job : all.jobs())
    if (job.job().empty() && job.adopted()) *adoptable_.add_jobs() = job;
  const std::vector<KnownNode> nodes = nodes_if_member();
  const auto period = scheduler_.take_period(last_list_, all, exits_.follow(all), nodes);
  if (period.has_new_process) jobs_have_started();
  if (Clock::now() - last_started_ > kLooksOn) looks_.reset();
  if (load_.runnable <= std::max(load_.cpus, 2.0)) pace_.renew();
  await_starts();
  await_execs();
  for (const MoveOrder& move : period.orders) order(move);
  if (!nodes.empty()) tell_of_period(nodes);
}

/// Whatever this node hears of the others: its guests' homes may be reached where their loadd is
/// not.
void LoadDaemon::relieve_node() {
  const auto why = eviction_.needed(own_vector(), balancer_.settings());
  if (!why) return;
  local::Request request;
  request.mutable_relieve_node()->set_why(*why);
  calls_.ask(
      request,
      [](const Result<MigratedCalls::Replies>& done) {
        if (!done) log_info("no guest evicted: {}", done.error().message());
      },
      kSoon);
}

/// In every round while there are any: migrated does not store them.
void LoadDaemon::tell_addresses() {
  const FoundAddresses found = port_->found_addresses();
  if (!std::exchange(may_know_addresses_, !found.empty()) && found.empty()) return;
  local::Request request;
  request.mutable_tell_addresses()->mutable_found()->insert(found.begin(), found.end());
  calls_.ask(
      request, [](const auto&) {}, kSoon);
}

/// All are told again now and then: migrated may have been restarted without having saved them.
void LoadDaemon::tell_cpus(const std::vector<KnownNode>& nodes) {
  constexpr std::uint64_t kBeatsBetweenRepeats = 60;
  if (beats_ % kBeatsBetweenRepeats == 0) told_cpus_.clear();
  local::Request request;
  for (const KnownNode& node : nodes) {
    const CpuProfile& cpu = node.vector.machine.cpu;
    if (cpu.known() && node.vector.node != settings_.node &&
        std::exchange(told_cpus_[node.vector.node], cpu) != cpu)
      (*request.mutable_tell_cpus()->mutable_cpus())[node.vector.node] = to_field(cpu.encode());
  }
  if (!request.has_tell_cpus()) return;
  calls_.ask(
      request,
      [](const Result<MigratedCalls::Replies>& told) {
        if (!told) log_info("CPUs of other nodes not stored: {}", told.error().message());
      },
      kSoon);
}

NodeVector LoadDaemon::own_vector() const {
  NodeVector own;
  own.version = DROVER_VERSION;
  own.build = build_id();
  own.clock_ms = wall_clock_ms();
  own.load = load_;
  own.machine = sensors_->machine();
  own.machine.cpu = cpu_;
  own.machine.physical_host = host_.id(Clock::now(), own.machine.physical_host);
  own.waiting = queue_.queue().waiting_users();
  own.least_running = queue_.queue().least_running();
  if (!status_) {
    // Whoever cannot reach its migrated takes no guests.
    own.stay = own.block = own.lacks_migrated = true;
    return own;
  }
  own.guests = status_->guests();
  own.jobs_away = status_->jobs_away();
  own.stay = status_->stay();
  own.draining = status_->draining();
  own.is_paused = status_->paused_until_s() != 0 || status_->is_off_hours();
  own.block = status_->blocked() || own.is_paused;
  own.guest_cpus = status_->guest_cpus();
  const JobReservations::Totals at_home = balancer_.reserved_at_home();
  own.reserved = at_home.reserved;
  own.reserved += {static_cast<double>(status_->reserved_cpus()),
                   static_cast<double>(status_->reserved_bytes())};
  own.unused_bytes = at_home.unused.bytes + static_cast<double>(status_->unused_bytes());
  own.is_full = status_->is_full();
  own.has_unfit_kernel = status_->no_time_namespaces() || !status_->kernel_objection().empty();
  for (const std::string& zone : status_->guest_zones()) own.guest_zones |= zone_bits(zone);
  if (status_->guest_weight() > 0) own.guest_weight = status_->guest_weight();
  return own;
}

void LoadDaemon::tell_hosts() {
  const auto vms = read_vm_status(settings_.run_dir);
  if (!vms || !port_) return;
  for (const auto& [node, host] : hosts_to_tell(*vms, port_->nodes())) {
    if (node == settings_.node)
      host_.learn(Clock::now(), host);
    else
      port_->tell_host(node, host);
  }
}

/// Only those are believed who are trusted with this node's jobs.
void LoadDaemon::heard_host(const std::string& from, std::uint64_t host) {
  const auto sender = port_->gossip().node(from, GossipPort::now());
  if (sender && std::ranges::count(settings_.send_zones, sender->zone) > 0)
    host_.learn(Clock::now(), host);
}

void LoadDaemon::log_other_protocols(const std::vector<KnownNode>& nodes) {
  for (const KnownNode& node : nodes) {
    const NodeVector& said = node.vector;
    if (node.health == NodeHealth::kAlive &&
        std::exchange(logged_protocols_[said.node], said.protocol) != said.protocol &&
        said.protocol != kProtocol)
      log_warn("{} {}", said.node, speaks_other_protocol(said.protocol));
  }
}

void LoadDaemon::tell_of_period(const std::vector<KnownNode>& nodes) {
  const auto now = Clock::now();
  metrics_.others(nodes);
  if (!scheduler_.jobs().empty()) static_cast<void>(list_nodes());
  objections_.take_clocks(nodes, wall_clock_ms());
  log_other_protocols(nodes);
  tell_cpus(nodes);
  tell_addresses();
  local::Request request;
  if (!scheduler_.jobs().empty()) {
    *request.mutable_tell_placement() = balancer_.placement(now, nodes, scheduler_.jobs());
    calls_.ask(
        request, [](const auto&) {}, kSoon);
  }
  metrics_.staying(request.tell_placement());
  metrics_.queue(queue_.queue().size(), queue_.queue().longest_wait(now));
  queue_.start_soon();
}

/// With this node as it was measured last, not as it was said to others: what its jobs used is of
/// that time, too, and only together do the two tell how much of its load they are.
std::vector<KnownNode> LoadDaemon::nodes_to_choose() const {
  std::vector<KnownNode> nodes = some_nodes();
  for (KnownNode& node : nodes) {
    if (node.vector.node != settings_.node) continue;
    node.vector = own_vector();
    node.vector.node = settings_.node;
    node.vector.sequence = beats_;
    node.age = milliseconds(0);
  }
  return nodes;
}

std::vector<KnownNode> LoadDaemon::nodes_if_member() const {
  return port_ && !port_->gossip().fenced() ? nodes_to_choose() : std::vector<KnownNode>();
}

/// All, or of thousands those that were heard last and those that have own jobs.
std::vector<KnownNode> LoadDaemon::some_nodes() const {
  const Gossip& gossip = port_->gossip();
  if (gossip.members().size() <= kFewNodes) return port_->nodes();
  const GossipTime now = GossipPort::now();
  std::vector<KnownNode> nodes = gossip.freshest(kFewNodes, now);
  std::set<std::string> missing = {settings_.node};
  for (const JobFigures& job : scheduler_.jobs()) missing.insert(job.where);
  for (const KnownNode& node : nodes) missing.erase(node.vector.node);
  for (const std::string& name : missing)
    if (auto node = gossip.node(name, now)) nodes.push_back(*std::move(node));
  return nodes;
}

void LoadDaemon::order(const MoveOrder& move) {
  log_info("process {} to {}: {}", move.pid, move.target, move.why.words);
  local::Request request;
  if (move.cancels) {
    request.mutable_cancel_move()->set_pid(move.pid);
    // The answer to the move tells what has become of it.
    return calls_.ask(
        request, [](const auto&) {}, kSoon);
  }
  metrics_.decided(move.target == "home" ? PlacementDecision::kComeHome : PlacementDecision::kMove,
                   move.why.reason);
  local::MigrateJob& wanted = *request.mutable_migrate_job();
  wanted.set_pid(move.pid);
  wanted.set_target(move.target);
  wanted.set_reason(move.why.words);
  wanted.set_at_exec(move.at_exec);
  wanted.set_at_once(move.at_once);
  calls_.ask(
      request,
      [this, move](const Result<MigratedCalls::Replies>& moved) {
        if (!moved) {
          log_info("process {} not moved: {}", move.pid, moved.error().message());
          metrics_.decided(PlacementDecision::kMoveFailed, Why::of(moved.error()).reason);
          return scheduler_.move_ended(Clock::now(), move, moved.error());
        }
        const local::Migrated& made = moved->front().migrated();
        // Its siblings may be waiting for room on the link.
        if (made.from() == settings_.node) jobs_have_started();
        pace_.renew();
        scheduler_.move_ended(Clock::now(), move, made);
      },
      kForMoves);
}

}  // namespace drover
