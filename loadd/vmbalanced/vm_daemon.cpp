#include "loadd/vmbalanced/vm_daemon.h"

#include <unistd.h>

#include <set>

#include "common/clock.h"
#include "common/durable_file.h"
#include "common/local/client.h"
#include "common/local/vm_status.h"
#include "common/log.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kCancelTimeout{30};

}  // namespace

VmDaemon::VmDaemon(VmSettings settings, VmMoveLog log)
    : settings_(std::move(settings)), log_(std::move(log)), balancer_(settings_.imbalance) {
  for (const VmSettings::Host& host : settings_.hosts)
    hosts_.push_back({host.node, HostSampler(host.uri, settings_)});
}

void VmDaemon::run(const sigset_t& stop_signals) {
  if (log_.history().has_under_way()) {
    // libvirt would take an empty URI for its default.
    if (const LiveMigration left = migration_under_way();
        left.source_uri.empty() || left.target_uri.empty())
      log_.end(refusal("its hosts are no longer configured"));
    else
      migration_ = std::async(std::launch::async, &LiveMigration::cancel, left);
  }
  const timespec period{kVmPeriod.count(), 0};
  do {
    round();
  } while (::sigtimedwait(&stop_signals, nullptr, &period) < 0);
  stop_.request_stop();
  collect_migration(kCancelTimeout);
  ::unlink(vm_status_path(settings_.run_dir).c_str());
}

// The end of a migration is taken first, so that no sample is older than the history.
void VmDaemon::round() {
  collect_migration({});
  if (migration_.valid() && balancer_.is_overdue(log_.history().under_way().uuid()))
    abandon_migration();
  const Result<local::NodeList> nodes = ask_loadd();
  std::vector<HostView> hosts = view_hosts(nodes);
  note_naming_mistake(hosts, settings_);
  log_.observe(hosts);
  const VmBalancer::WallTime now{std::chrono::milliseconds(wall_clock_ms())};
  const auto move = balancer_.decide(now, hosts, log_.history(), placement_);
  report("on several hosts at once, which can destroy its disks", balancer_.duplicate());
  const std::string leader = nodes ? leader_of(settings_, *nodes) : "";
  if (settings_.mode == VmSettings::Mode::kAdvise) {
    report(
        "to balance the hosts",
        move ? fmt::format("migrate a VM from {} to {}; see mosmon --vms", move->from(), move->to())
             : "");
  } else if (move && leader == settings_.node && !migration_.valid()) {
    log_.begin(*move);
    migration_ = std::async(std::launch::async, &LiveMigration::run, migration_under_way(),
                            stop_.get_token());
  }
  publish(hosts, leader);
}

std::vector<HostView> VmDaemon::view_hosts(const Result<local::NodeList>& nodes) {
  const auto deadline = std::chrono::steady_clock::now() + kSampleTimeout;
  std::set<const Host*> asked;
  for (Host& host : hosts_) {
    if (host.sample.valid() &&
        host.sample.wait_for(std::chrono::seconds(0)) != std::future_status::ready)
      continue;
    host.sample = std::async(std::launch::async, &HostSampler::sample, &host.sampler);
    asked.insert(&host);
  }
  std::vector<HostView> views;
  for (Host& host : hosts_) {
    const bool is_in_time =
        asked.contains(&host) && host.sample.wait_until(deadline) == std::future_status::ready;
    const Result<HostSample> sample =
        is_in_time ? host.sample.get() : unreachable("its libvirt is not responding");
    views.push_back(view_host(host.node, nodes, sample, settings_));
    report(host.node, views.back().place.why_not.words);
  }
  return views;
}

Result<local::NodeList> VmDaemon::ask_loadd() {
  DROVER_TRY(LocalClient loadd, LocalClient::connect(settings_.run_dir, kLoadd));
  local::Request request;
  request.mutable_tune();
  DROVER_TRY(const local::Reply tuned, loadd.ask_one(request, kVmPeriod));
  for (const local::Setting& setting : tuned.settings().settings())
    if (const Status known = tune(placement_, setting.name(), setting.value()); !known)
      log_debug("ignored: {}", known.error().message());
  request.mutable_list_nodes();
  DROVER_TRY(const auto replies, loadd.ask(request, kVmPeriod));
  local::NodeList nodes;
  for (const local::Reply& reply : replies) nodes.MergeFrom(reply.nodes());
  return nodes;
}

LiveMigration VmDaemon::migration_under_way() const {
  const local::VmMove& move = log_.history().under_way();
  return {move.uuid(), settings_.uri_of(move.from()), settings_.uri_of(move.to()), settings_.tunnel,
          move.autostart()};
}

void VmDaemon::collect_migration(std::chrono::seconds timeout) {
  if (migration_.valid() && migration_.wait_for(timeout) == std::future_status::ready)
    log_.end(migration_.get());
}

// Xen cannot cancel it. If it succeeds after all, VmMoveLog::observe finds the VM on its new host.
void VmDaemon::abandon_migration() {
  std::exchange(stop_, std::stop_source()).request_stop();
  abandoned_.remove_if([](const std::future<Status>& one) {
    return one.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  });
  abandoned_.push_back(std::move(migration_));
  log_.end(unreachable("it did not end in time"));
}

void VmDaemon::publish(const std::vector<HostView>& hosts, const std::string& leader) {
  const local::VmHistory& history = log_.history();
  local::VmStatus status;
  status.set_when_ms(wall_clock_ms());
  status.set_node(settings_.node);
  status.set_leader(leader);
  status.set_advises_only(settings_.mode == VmSettings::Mode::kAdvise);
  status.set_migrating(history.has_under_way() || balancer_.is_migrating());
  *status.mutable_moves() = history.moves();
  for (const HostView& view : hosts) {
    local::VmHost& host = *status.add_hosts();
    host.set_node(view.place.name);
    host.set_cpus(view.place.believed ? view.place.cpus : 0);
    host.set_load(view.place.owner);
    host.set_why_not(view.place.why_not.words);
    host.set_listed(view.is_listed);
    status.mutable_vms()->Add(view.vms.begin(), view.vms.end());
  }
  for (local::Vm& vm : *status.mutable_vms())
    if (const local::VmMove& move = history.under_way(); vm.uuid() == move.uuid())
      vm.set_note(fmt::format("migrating to {}: {}", move.to(), move.reason()));
  const Status written =
      write_durably(vm_status_path(settings_.run_dir), status.SerializeAsString(), 0644);
  report("status not written", written ? "" : written.error().message());
}

void VmDaemon::report(const std::string& subject, const std::string& condition) {
  if (std::exchange(reported_[subject], condition) != condition && !condition.empty())
    log_warn("{}: {}", subject, condition);
}

}  // namespace drover
