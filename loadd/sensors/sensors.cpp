#include "loadd/sensors/sensors.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "common/cpu/features.h"
#include "common/machine_memory.h"
#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "loadd/sensors/cores.h"
#include "loadd/sensors/kernel_files.h"
#include "loadd/sensors/node_cgroups.h"
#include "loadd/sensors/processors.h"
#include "loadd/sensors/runnable_threads.h"
#include "loadd/sensors/speed.h"
#include "loadd/sensors/virtualization.h"
#include "loadd/sensors/xen_run_states.h"

namespace drover {
namespace {

constexpr std::size_t kMostKernelName = 32;
constexpr double kIdleThreads = 0.5;

Machine find_machine(const KernelFiles& files, const SensorSettings& settings) {
  Machine machine;
  machine.virtualization =
      find_virtualization(files, files.real() ? hypervisor_signature() : std::string());
  machine.physical_host = id_of_name(settings.physical_host);
  machine.vm = id_of_name(own_vm_uuid(files, machine.virtualization));
  const std::vector<CpuWord> features = own_cpu_features();
  machine.cpu_features = id_of_name(
      {reinterpret_cast<const char*>(features.data()), std::span(features).size_bytes()});
  const std::string release = files.read_short("/proc/sys/kernel/osrelease");
  machine.kernel = release.substr(0, std::min(release.find('\n'), kMostKernelName));
  return machine;
}

/// The CPUs that the node's first process may run on, and so all others.
std::vector<int> allowed_cpus(const KernelFiles& files, bool is_personal) {
  const ProcStatus status(files.read_short(is_personal ? "/proc/self/status" : "/proc/1/status"));
  return cpus_in_list(status.line("Cpus_allowed_list").value_or(""));
}

}  // namespace

struct Sensors::Parts {
  explicit Parts(const SensorSettings& settings)
      : files(settings.root),
        machine(find_machine(files, settings)),
        cgroups(files, settings.is_personal),
        processors(files),
        threads(files, cgroups, settings.is_personal),
        stated_cpus(settings.cpus),
        stated_memory(settings.memory_bytes),
        is_personal(settings.is_personal) {}

  void find_cores(const std::vector<int>& allowed);
  Status measure_cpus(std::chrono::nanoseconds passed, Load& load);
  void measure_memory(std::chrono::nanoseconds passed, Load& load);
  std::optional<double> pressure(std::string_view resource, std::chrono::nanoseconds passed,
                                 Growth& stalled);

  KernelFiles files;
  Machine machine;
  NodeCgroups cgroups;
  Processors processors;
  RunnableThreads threads;
  double stated_cpus;
  std::uint64_t stated_memory;
  bool is_personal;
  XenRunStates xen{files.real() ? machine.virtualization : Virtualization::kNone};
  CoreKinds cores;
  double counted_cpus = 0;  // when the cores were found; 0: they have not been
  double slow_worth = 0;
  RecentSpeed speed{1};
  bool measures_speed = false;
  Growth cpu_stalled;
  Growth memory_stalled;
  Growth swapped;
  std::chrono::nanoseconds last{0};
};

Result<std::unique_ptr<Sensors>> Sensors::open(const SensorSettings& settings) {
  auto parts = std::make_unique<Parts>(settings);
  std::unique_ptr<Sensors> sensors(new Sensors(std::move(parts)));
  // Counters say something from the second look on.
  DROVER_CHECK(sensors->measure(std::chrono::steady_clock::now().time_since_epoch()));
  Parts& made = *sensors->parts_;
  made.measures_speed = settings.speed <= 0;
  made.speed = RecentSpeed(
      made.measures_speed ? kept_speed(made.files, settings.cache_path, made.cores.fast.first_cpu)
                          : settings.speed);
  return sensors;
}

Sensors::Sensors(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
Sensors::~Sensors() = default;

const Machine& Sensors::machine() const { return parts_->machine; }
std::string_view Sensors::source() const { return parts_->threads.source(); }

void Sensors::leave_out(std::vector<pid_t> daemons) {
  daemons.push_back(getpid());
  // On a borrowed host, borrowd and the sshd above it carry the guests' traffic.
  if (parts_->is_personal) daemons.push_back(getppid());
  if (const auto relay = parts_->is_personal ? ProcStat::read(getppid()) : refusal(""))
    daemons.push_back(static_cast<pid_t>((*relay)[ProcStat::kParent]));
  parts_->threads.leave_out(std::move(daemons));
}

Result<Load> Sensors::measure(std::chrono::nanoseconds now) {
  if (parts_->machine.virtualization == Virtualization::kHyperV)
    if (const std::string host = hyper_v_host(parts_->files); !host.empty())
      parts_->machine.physical_host = id_of_name(host);
  Parts& parts = *parts_;
  const auto passed = std::max(now - std::exchange(parts.last, now), std::chrono::nanoseconds(0));
  Load load;
  DROVER_CHECK(parts.measure_cpus(passed, load));
  parts.measure_memory(passed, load);
  parts.speed.refresh(now, parts.measures_speed && load.runnable < kIdleThreads,
                      [&] { return measure_speed(parts.cores.fast.first_cpu); });
  load.speed = parts.speed.value();
  return load;
}

void Sensors::Parts::find_cores(const std::vector<int>& allowed) {
  cores = CoreKinds::find(files, allowed);
  const double slow_speed = cores.slow.count == 0 ? 0
                                                  : measure_speed(cores.slow.first_cpu) /
                                                        measure_speed(cores.fast.first_cpu);
  slow_worth = cores.worth_of_rest(std::min(slow_speed, 1.0));
}

Status Sensors::Parts::measure_cpus(std::chrono::nanoseconds passed, Load& load) {
  const std::vector<int> allowed = allowed_cpus(files, is_personal);
  DROVER_TRY(const ProcessorUse use,
             processors.measure(passed, is_personal ? allowed : std::vector<int>()));
  load.cpus = use.online;
  if (!allowed.empty()) load.cpus = std::min(load.cpus, static_cast<double>(allowed.size()));
  if (std::exchange(counted_cpus, load.cpus) != load.cpus) find_cores(allowed);
  if (const auto quota = cgroups.cpu_quota()) load.cpus = std::min(load.cpus, *quota);
  load.steal = use.stolen / use.online;
  xen.correct(load);
  if (cores.fast.count > 0) load.slow_cpus = std::max(0.0, load.cpus - cores.fast.count);
  if (stated_cpus > 0) {
    load.cpus = stated_cpus;
    load.slow_cpus = 0;
  }
  load.slow_worth = slow_worth;
  const auto waited = pressure("cpu", passed, cpu_stalled);
  load.pressure_cpu = waited.value_or(0);
  const RunnableThreads::Average average = threads.measure(passed, use, waited);
  load.runnable = average.all;
  load.guests = average.guests;
  load.owner_cpus = average.owner_cpus;
  return {};
}

void Sensors::Parts::measure_memory(std::chrono::nanoseconds passed, Load& load) {
  const MachineMemory memory = read_machine_memory(files.root());
  load.total_bytes = memory.total;
  load.free_bytes = memory.available;
  cgroups.bound_memory(load.total_bytes, load.free_bytes);
  if (stated_memory > 0) {
    std::uint64_t left = stated_memory;
    for (const pid_t guest : threads.guests()) {
      const ProcStatus status(files.read_short(fmt::format("/proc/{}/status", guest)));
      left -= std::min(left, status.decimal("RssAnon").value_or(0) << 10);
    }
    load.total_bytes = std::min(load.total_bytes, stated_memory);
    load.free_bytes = std::min(load.free_bytes, left);
  }
  load.pressure_memory = pressure("memory", passed, memory_stalled).value_or(0);

  const std::string vmstat = files.read("/proc/vmstat");
  const auto in = number_in(after(vmstat, "pswpin"));
  const auto out = number_in(after(vmstat, "pswpout"));
  const std::uint64_t pages = swapped.of(in && out ? std::optional(*in + *out) : std::nullopt);
  if (passed.count() > 0)
    load.swapping = static_cast<double>(pages) * 1e9 / static_cast<double>(passed.count());
}

/// The share of the time in which somebody was held up for lack of it.
std::optional<double> Sensors::Parts::pressure(std::string_view resource,
                                               std::chrono::nanoseconds passed, Growth& stalled) {
  // "some avg10=0.00 avg60=0.00 avg300=0.00 total=MICROSECONDS", and the same for "full"
  const std::string text = cgroups.pressure(resource);
  const auto total = number_in(after(text, "total="));
  const auto grown = static_cast<double>(stalled.of(total));
  if (!total) return std::nullopt;
  return passed.count() > 0 ? std::min(1.0, grown * 1e3 / static_cast<double>(passed.count())) : 0;
}

std::string describe(const Load& load, const Machine& machine, std::string_view source) {
  constexpr double kMebibyte = 1 << 20;
  return fmt::format(
      "source {}\ncpus {:.2f}\nspeed {:.2f}\nrunnable {:.2f}\nguests {:.2f}\npressure-cpu {:.2f}\n"
      "pressure-memory {:.2f}\nsteal {:.2f}\nfree-mb {:.0f}\ntotal-mb {:.0f}\nswapped-pages "
      "{:.0f}\n"
      "virtualization {}\nphysical-host {:016x}\ncpu-features {:016x}\nkernel {}\n"
      "slow-cpus {:.2f}\nslow-worth {:.2f}\n",
      source, load.cpus, load.speed, load.runnable, load.guests, load.pressure_cpu,
      load.pressure_memory, load.steal, static_cast<double>(load.free_bytes) / kMebibyte,
      static_cast<double>(load.total_bytes) / kMebibyte, load.swapping,
      virtualization_name(machine.virtualization), machine.physical_host, machine.cpu_features,
      machine.kernel, load.slow_cpus, load.slow_worth);
}

}  // namespace drover
