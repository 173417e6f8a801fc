#include "migrate/checkpoint/changes/sigio_sources.h"

#include <fmt/format.h>
#include <linux/capability.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/sysinfo.h>

#include <bit>
#include <csignal>

#include "common/kernel_file.h"
#include "migrate/checkpoint/rights/capabilities.h"

namespace drover::checkpoint {
namespace {

/// Of all CPUs together: half of the usual RLIMIT_MEMLOCK.
constexpr unsigned kSigioPages = 1024;
constexpr unsigned kLeastSigioPagesPerCpu = 8, kMostSigioPagesPerCpu = 128;

struct SigioSample {
  perf_event_header header;
  std::int32_t pid, tid;
  std::int64_t time;
};
/// How one with PERF_SAMPLE_RAW begins, for any tracepoint (the kernel's trace/events.rst).
struct RawSample {
  perf_event_header header;
  std::uint32_t size;
  std::uint16_t type;
  std::uint8_t flags, preempt_count;
  std::int32_t tid;
};

/// By a mount that nobody else sees: tracefs need not be mounted.
Result<perf_event_attr> signal_tracepoint() {
  const OwnedFd system(::fsopen("tracefs", FSOPEN_CLOEXEC));
  if (!system || ::fsconfig(system.get(), FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) < 0)
    return errno_error("tracefs");
  const OwnedFd mount(::fsmount(system.get(), FSMOUNT_CLOEXEC, MOUNT_ATTR_RDONLY));
  if (!mount) return errno_error("tracefs");
  const RaisedCapability search(CAP_DAC_READ_SEARCH);
  DROVER_TRY(const std::string id, read_proc_file(mount, "events/signal/signal_generate/id"));
  perf_event_attr attributes{};
  attributes.type = PERF_TYPE_TRACEPOINT;
  attributes.config = parse_number(trimmed(id, "\n")).value_or(0);
  attributes.sample_period = 1;
  return attributes;
}

/// In the initial pid namespace, whose numbers tracepoints have.
Result<pid_t> own_global_tid(perf_event_attr tracepoint) {
  tracepoint.sample_type = PERF_SAMPLE_RAW;
  DROVER_TRY(PerfRing ring, PerfRing::open(tracepoint, 0, -1, 1, PerfRing::Use::kRead));
  pid_t tid = 0;
  bool lost = ::raise(SIGIO) != 0;
  ring.read([&](auto record) { tid = perf_field<RawSample>(record).tid; }, lost);
  if (tid == 0 || lost) return unexpected_state("signals cannot be traced");
  return tid;
}

}  // namespace

Result<SigioSources> SigioSources::open() {
  if (::signal(SIGIO, SIG_IGN) == SIG_ERR) return errno_error("ignore SIGIO");
  const RaisedCapability admin(CAP_SYS_ADMIN);
  DROVER_TRY(perf_event_attr attributes, signal_tracepoint());
  DROVER_TRY(const pid_t tid, own_global_tid(attributes));
  const std::string filter = fmt::format("pid == {} && sig == {}", tid, SIGIO);
  attributes.sample_type = PERF_SAMPLE_TID | PERF_SAMPLE_TIME;
  attributes.disabled = attributes.use_clockid = 1;
  attributes.clockid = CLOCK_MONOTONIC;
  const int cpus = ::get_nprocs_conf();
  const unsigned pages = std::clamp(std::bit_floor(kSigioPages / static_cast<unsigned>(cpus)),
                                    kLeastSigioPagesPerCpu, kMostSigioPagesPerCpu);
  SigioSources sources;
  for (int cpu = 0; cpu < cpus; ++cpu) {
    auto ring = PerfRing::open(attributes, -1, cpu, pages, PerfRing::Use::kRead);
    if (!ring && ring.error().code == ENODEV) continue;  // it is offline
    if (!ring) return ring.error();
    if (::ioctl(ring->fd(), PERF_EVENT_IOC_SET_FILTER, filter.c_str()) < 0 ||
        ::ioctl(ring->fd(), PERF_EVENT_IOC_ENABLE, 0) < 0)
      return errno_error("trace signals");
    sources.rings_.push_back(*std::move(ring));
  }
  return sources;
}

// A second pass over the CPUs finds all that is older than the newest of the first.
std::vector<SigioSources::Source> SigioSources::take(bool& lost) {
  std::vector<Source> sources = std::exchange(later_, {});
  std::int64_t until_ns = INT64_MAX;
  const auto add = [&](std::span<const char> record) {
    const auto sample = perf_field<SigioSample>(record);
    if (sample.header.type == PERF_RECORD_SAMPLE)
      (sample.time <= until_ns ? sources : later_).push_back({sample.time, sample.pid});
  };
  for (PerfRing& ring : rings_) ring.read(add, lost);
  if (sources.empty()) return sources;
  until_ns = std::ranges::max(sources, {}, &Source::when_ns).when_ns;
  for (PerfRing& ring : rings_) ring.read(add, lost);
  std::ranges::stable_sort(sources, {}, &Source::when_ns);
  return sources;
}

}  // namespace drover::checkpoint
