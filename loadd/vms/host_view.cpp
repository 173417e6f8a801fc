#include "loadd/vms/host_view.h"

#include <algorithm>

#include "common/local/states.h"

namespace drover {
namespace {

/// Tools are not told what a second thread of a core adds; this is the usual share.
constexpr double kSlowCpuWorth = 0.25;

const local::Node* find_node(const local::NodeList& nodes, const std::string& name) {
  for (const local::Node& node : nodes.nodes())
    if (node.node() == name) return &node;
  return nullptr;
}

// Older versions of libvirt do not tell how long a VM has waited for a CPU.
void take_linux_figures(const local::Node& node, HostView& host) {
  Place& place = host.place;
  place.cpus = node.cpus();
  place.slow_cpus = node.slow_cpus();
  place.slow_worth = Share(kSlowCpuWorth);
  place.steal = Share(node.steal());
  place.guests = node.guest_load();
  place.owner = node.load() - node.guest_load();
  place.free_bytes = static_cast<double>(node.free_bytes());
  place.total_bytes = static_cast<double>(node.total_bytes());
  for (local::Vm& vm : host.vms) {
    const double stretched = vm.cpu() * std::max(1.0, place.owner / place.cpus);
    vm.set_load(std::min<double>(vm.vcpus(), std::max(vm.load(), stretched)));
  }
}

void take_xen_figures(const HostSample::Xen& xen, HostView& host) {
  Place& place = host.place;
  place.cpus = xen.cpus;
  place.owner = xen.dom0_load;
  for (const local::Vm& vm : host.vms) place.owner += vm.load();
  place.free_bytes = xen.free_bytes;
  place.total_bytes = xen.total_bytes;
}

Status take_figures(const Result<local::NodeList>& nodes, const Result<HostSample>& sample,
                    HostView& host) {
  if (!sample) return sample.error();
  if (!nodes) return nodes.error();
  const local::Node* const node = find_node(*nodes, host.place.name);
  if (node == nullptr) return refusal("not a node of this cluster");
  if (node_health_named(node->state()) != NodeHealth::kAlive)
    return unreachable("its loadd is not responding");
  host.place.speed = node->speed();
  host.place.draining = node->draining();
  if (sample->xen)
    take_xen_figures(*sample->xen, host);
  else
    take_linux_figures(*node, host);
  return {};
}

bool has_match(const HostView& host, const std::string& pattern) {
  const auto matches = [&](const std::string& name) { return matches_vm_pattern(pattern, name); };
  return std::ranges::any_of(host.vms, matches, &local::Vm::name) ||
         std::ranges::any_of(host.inactive, matches);
}

}  // namespace

Status HostView::check_movable(const local::Vm& vm) const {
  const auto obstacle = obstacles.find(vm.uuid());
  return obstacle == obstacles.end() ? Status() : obstacle->second;
}

HostView view_host(const std::string& name, const Result<local::NodeList>& nodes,
                   const Result<HostSample>& sample, const VmSettings& settings) {
  HostView host;
  host.place.name = name;
  host.place.home = true;
  host.is_listed = sample.ok();
  if (sample) {
    host.vms = sample->vms;
    host.inactive = sample->inactive;
    host.obstacles = sample->obstacles;
  }
  for (local::Vm& vm : host.vms) {
    vm.set_host(name);
    vm.set_named(settings.names(vm.name()));
    if (vm.named() && sample->xen && settings.tunnel)
      host.obstacles.emplace(vm.uuid(), refusal("Xen needs vm-tunnel = no: a tunnel can hang"));
  }
  const Status known = take_figures(nodes, sample, host);
  host.place.believed = known.ok();
  if (!known) host.place.why_not = {Reason::kNodeSilent, known.error().message()};
  if (host.place.draining) host.place.why_not = {Reason::kNodeClosed, "it is draining"};
  return host;
}

std::vector<std::string> naming_mistakes(const std::vector<HostView>& hosts,
                                         const VmSettings& settings) {
  if (settings.patterns.empty()) return {"the option vm is not set"};
  std::vector<std::string> mistakes;
  for (const std::string& pattern : settings.patterns)
    if (std::ranges::none_of(hosts, [&](const HostView& host) { return has_match(host, pattern); }))
      mistakes.push_back("vm = " + pattern + " matches no VM");
  return mistakes;
}

void note_naming_mistake(std::vector<HostView>& hosts, const VmSettings& settings) {
  const std::vector<std::string> mistakes = naming_mistakes(hosts, settings);
  if (mistakes.empty()) return;
  for (HostView& host : hosts)
    for (local::Vm& vm : host.vms)
      if (!vm.named()) vm.set_note("not named, and " + mistakes.front());
}

std::string leader_of(const VmSettings& settings, const local::NodeList& nodes) {
  for (const VmSettings::Host& host : settings.hosts) {
    const local::Node* const node = find_node(nodes, host.node);
    const auto health = node == nullptr ? NodeHealth::kUnknown : node_health_named(node->state());
    if (health == NodeHealth::kAlive || health == NodeHealth::kSuspect) return host.node;
  }
  return {};
}

}  // namespace drover
