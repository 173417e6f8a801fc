#include "loadd/vmbalanced/host_sampler.h"

#include <libvirt/virterror.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <span>

namespace drover {
namespace {

constexpr std::uint64_t kKibibyte = 1024;
constexpr double kNanosecond = 1e-9;
/// That of a file's name, which libvirt makes of it.
constexpr std::size_t kLongestVmName = 255;

std::string uuid_of(virDomain* domain) {
  std::array<char, VIR_UUID_STRING_BUFLEN> uuid{};
  virDomainGetUUIDString(domain, uuid.data());
  return uuid.data();
}

Result<std::vector<libvirt::Domain>> all_domains(virConnect* connection) {
  virDomainPtr* list = nullptr;
  const int count = virConnectListAllDomains(connection, &list, 0);
  if (count < 0) return libvirt::last_error();
  std::vector<libvirt::Domain> domains(list, list + count);
  std::free(list);
  return domains;
}

/// One that arrives is "starting up" until its QEMU is ready, which on a busy host takes seconds.
bool is_paused_for_migration(virDomain* domain) {
  int state = 0, reason = 0;
  return virDomainGetState(domain, &state, &reason, 0) == 0 && state == VIR_DOMAIN_PAUSED &&
         (reason == VIR_DOMAIN_PAUSED_STARTING_UP || reason == VIR_DOMAIN_PAUSED_MIGRATION ||
          reason == VIR_DOMAIN_PAUSED_POSTCOPY);
}

// Under QEMU a guest decides how much of its balloon it takes back.
local::Vm describe_domain(virDomain* domain, const virDomainInfo& info, bool is_xen) {
  local::Vm vm;
  vm.set_uuid(uuid_of(domain));
  vm.set_name(std::string(virDomainGetName(domain)).substr(0, kLongestVmName));
  vm.set_running(info.state == VIR_DOMAIN_RUNNING || info.state == VIR_DOMAIN_BLOCKED);
  vm.set_vcpus(info.nrVirtCpu);
  vm.set_memory_bytes((is_xen ? info.memory : info.maxMem) * kKibibyte);
  int autostart = 0;
  vm.set_autostart(virDomainGetAutostart(domain, &autostart) == 0 && autostart != 0);
  return vm;
}

/// A domain that is not active has none. Unlike its state, it is known without asking the host.
bool has_domain_id(virDomain* domain) { return static_cast<int>(virDomainGetID(domain)) >= 0; }

std::vector<virVcpuInfo> vcpus_of(virDomain* domain, int count) {
  std::vector<virVcpuInfo> vcpus(count);
  vcpus.resize(std::max(0, virDomainGetVcpus(domain, vcpus.data(), count, nullptr, 0)));
  return vcpus;
}

}  // namespace

Result<HostSample> HostSampler::sample() {
  if (!connection_) {
    DROVER_TRY(connection_, libvirt::connect(uri_, libvirt::Access::kRead));
  }
  Result<HostSample> sample = sample_connected();
  if (!sample) connection_.reset();
  return sample;
}

Result<HostSample> HostSampler::sample_connected() {
  const char* const driver = virConnectGetType(connection_.get());
  if (driver == nullptr) return libvirt::last_error();
  HostSample host;
  if (driver == std::string_view("Xen")) {
    DROVER_TRY(host.xen, xen_machine());
  }
  AllCounters latest = host.xen ? AllCounters() : waiting_times();
  DROVER_TRY(const auto domains, all_domains(connection_.get()));
  for (const libvirt::Domain& domain : domains) {
    if (!has_domain_id(domain.get())) {
      host.inactive.emplace_back(virDomainGetName(domain.get()));
      continue;
    }
    virDomainInfo info{};
    if (virDomainGetInfo(domain.get(), &info) < 0) {
      if (virGetLastErrorCode() == VIR_ERR_NO_DOMAIN) continue;  // it has just left
      return libvirt::last_error();
    }
    if (info.state == VIR_DOMAIN_SHUTOFF) continue;
    local::Vm vm = describe_domain(domain.get(), info, host.xen.has_value());
    Counters& counters = latest[vm.uuid()];
    counters.used = static_cast<double>(info.cpuTime) * kNanosecond;
    if (host.xen && vm.running()) counters.vcpus = vcpus_of(domain.get(), info.nrVirtCpu);
    set_load(counters, vm);
    if (host.xen && virDomainGetID(domain.get()) == 0) {
      host.xen->dom0_load = vm.cpu();  // it always runs while it is being asked
      continue;
    }
    const bool may_migrate = host.xen || (!vm.running() && is_paused_for_migration(domain.get()));
    const VmDetails::Answer details = details_.ask(domain.get(), vm.uuid(), may_migrate);
    vm.set_migrating(details.has_job);
    if (!details.disks) host.obstacles.emplace(vm.uuid(), details.disks.error());
    host.vms.push_back(std::move(vm));
  }
  counters_ = std::move(latest);
  std::ranges::sort(host.vms, {}, &local::Vm::name);
  return host;
}

Result<HostSample::Xen> HostSampler::xen_machine() const {
  virNodeInfo info{};
  if (virNodeGetInfo(connection_.get(), &info) < 0) return libvirt::last_error();
  return HostSample::Xen{.cpus = std::max<double>(1, info.cpus),
                         .free_bytes = static_cast<double>(virNodeGetFreeMemory(connection_.get())),
                         .total_bytes = static_cast<double>(info.memory * kKibibyte)};
}

// Empty if the driver does not tell, or is late: it asks each QEMU, and one may hang on its disk.
HostSampler::AllCounters HostSampler::waiting_times() {
  const auto is_ready_within = [this](int seconds) {
    return waiting_times_.wait_for(std::chrono::seconds(seconds)) == std::future_status::ready;
  };
  if (waiting_times_.valid() && !is_ready_within(0)) return {};
  waiting_times_ = std::async(std::launch::async, ask_waiting_times, connection_);
  return is_ready_within(2) ? waiting_times_.get() : AllCounters();
}

HostSampler::AllCounters HostSampler::ask_waiting_times(
    const std::shared_ptr<virConnect>& connection) {
  virDomainStatsRecordPtr* records = nullptr;
  const int count = virConnectGetAllDomainStats(
      connection.get(), VIR_DOMAIN_STATS_VCPU, &records,
      VIR_CONNECT_GET_ALL_DOMAINS_STATS_ACTIVE | VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  const std::unique_ptr<virDomainStatsRecordPtr, libvirt::Release> owner(records);
  AllCounters all;
  for (const virDomainStatsRecord* const record : std::span(records, std::max(0, count))) {
    std::optional<double>& waited = all[uuid_of(record->dom)].waited;
    for (const virTypedParameter& field : std::span(record->params, record->nparams))
      if (field.type == VIR_TYPED_PARAM_ULLONG && std::string_view(field.field).ends_with(".delay"))
        waited = waited.value_or(0) + static_cast<double>(field.value.ul) * kNanosecond;
  }
  return all;
}

// Counters begin anew when a VM is restarted. A virtual CPU that is really offline uses no time.
void HostSampler::set_load(const Counters& latest, local::Vm& vm) const {
  const auto known = counters_.find(vm.uuid());
  if (known == counters_.end()) return;
  const Counters& before = known->second;
  const double passed = std::chrono::duration<double>(latest.when - before.when).count();
  vm.set_cpu(std::max(0.0, latest.used - before.used) / passed);
  const double waiting =
      latest.waited && before.waited ? std::max(0.0, *latest.waited - *before.waited) / passed : 0;
  double awake = 0;
  for (std::size_t i = 0; i < std::min(latest.vcpus.size(), before.vcpus.size()); ++i)
    if (latest.vcpus[i].state != VIR_VCPU_BLOCKED &&
        latest.vcpus[i].cpuTime != before.vcpus[i].cpuTime)
      ++awake;
  vm.set_load(std::min<double>(vm.vcpus(), std::max(awake, vm.cpu() + waiting)));
}

}  // namespace drover
