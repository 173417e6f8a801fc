#include "migrate/process_events.h"

#include <linux/perf_event.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <span>
#include <utility>

#include "migrate/perf_ring.h"

namespace drover {
namespace {

constexpr int kMostPassesOverRings = 8;

/// How PERF_RECORD_FORK and PERF_RECORD_EXIT begin.
struct PerfTaskRecord {
  perf_event_header header;
  std::int32_t pid, ppid, tid, ptid;
};
/// How PERF_RECORD_COMM does. The name ends with a zero, which may come before the sixteenth byte.
struct PerfCommRecord {
  perf_event_header header;
  std::int32_t pid, tid;
  std::array<char, 16> name;
};

/// Threads are left out, and so are processes of other pid namespaces, which have the pid 0.
void add_perf_record(std::span<const char> record, ProcessEvents::Batch& batch) {
  using Kind = ProcessEvent::Kind;
  const auto header = perf_field<perf_event_header>(record);
  const auto when = perf_field<std::int64_t>(record, record.size() - sizeof(std::int64_t));
  if (header.type == PERF_RECORD_FORK || header.type == PERF_RECORD_EXIT) {
    const auto task = perf_field<PerfTaskRecord>(record);
    const Kind kind = header.type == PERF_RECORD_FORK ? Kind::kFork : Kind::kExit;
    if (task.pid > 0 && task.pid == task.tid)
      batch.events.push_back({kind, task.pid, task.ppid, when});
  } else if (header.type == PERF_RECORD_COMM) {
    const auto comm = perf_field<PerfCommRecord>(record);
    std::string name(comm.name.begin(), std::ranges::find(comm.name, '\0'));
    if (comm.pid <= 0) return;
    if ((header.misc & PERF_RECORD_MISC_COMM_EXEC) == 0)
      batch.names.emplace_back(comm.pid, std::move(name));
    else
      batch.events.push_back({Kind::kExec, comm.pid, 0, when, std::move(name)});
  }
}

using PerfUse = PerfRing::Use;

/// With kWake each record wakes who polls, with kRead none does.
Result<PerfRing> open_dummy_event(int cpu, std::size_t pages, PerfUse use, bool is_enabled) {
  perf_event_attr attr{};
  attr.type = PERF_TYPE_SOFTWARE;
  attr.config = PERF_COUNT_SW_DUMMY;
  attr.disabled = is_enabled ? 0 : 1;
  attr.task = attr.comm = attr.comm_exec = 1;
  attr.watermark = 1;
  attr.wakeup_watermark = use == PerfUse::kWake ? 1 : 0;  // 0: half of the ring
  attr.read_format = PERF_FORMAT_TOTAL_TIME_ENABLED;
  // Each record ends with the time. This is the one clock that no time namespace shifts.
  attr.sample_id_all = attr.use_clockid = 1;
  attr.sample_type = PERF_SAMPLE_TIME;
  attr.clockid = CLOCK_REALTIME;
  return PerfRing::open(attr, -1, cpu, pages, use);
}

/// SELinux's reference policy lets a service open and read a perf event, but denies every ioctl(2).
bool may_switch_events() {
  const auto event = open_dummy_event(::sched_getcpu(), 1, PerfUse::kWake, false);
  return !event || ::ioctl(event->fd(), PERF_EVENT_IOC_DISABLE, 0) == 0;
}

}  // namespace

/// One CPU's records, and a second event that only wakes: that cannot be turned off in the first.
class ProcessEvents::Ring {
 public:
  Ring(PerfRing records, PerfRing waker) : records_(std::move(records)), waker_(std::move(waker)) {}

  void record(bool on) const {
    for (const PerfRing* event : {&records_, &waker_})
      ::ioctl(event->fd(), on ? PERF_EVENT_IOC_ENABLE : PERF_EVENT_IOC_DISABLE, 0);
  }
  void wake(bool on) const { ::ioctl(waker_.fd(), PERF_EVENT_IOC_PAUSE_OUTPUT, on ? 0UL : 1UL); }

  int waker() const { return waker_.fd(); }

  /// False if it was empty.
  bool empty_into(Batch& batch) {
    return records_.read([&](auto record) { add_perf_record(record, batch); }, batch.lost);
  }

  /// Whether it has been recording at any time since this was last asked.
  bool has_run() {
    struct {
      std::uint64_t count, enabled_ns;
    } now{};
    if (::read(records_.fd(), &now, sizeof now) != sizeof now) return false;
    return std::exchange(enabled_ns_, now.enabled_ns) != now.enabled_ns;
  }

 private:
  PerfRing records_;
  PerfRing waker_;
  std::uint64_t enabled_ns_ = 0;
};

Result<std::unique_ptr<ProcessEvents>> ProcessEvents::open() {
  OwnedFd epoll(::epoll_create1(EPOLL_CLOEXEC));
  if (!epoll) return errno_error("epoll_create1");
  std::unique_ptr<ProcessEvents> self(new ProcessEvents(std::move(epoll)));
  for (int cpu = 0, cpus = ::get_nprocs_conf(); cpu < cpus; ++cpu) {
    const Status added = self->add_ring(cpu);
    if (!added && added.error().code != ENODEV) return added.error();  // ENODEV: it is offline
  }
  if (self->rings_.empty()) return Error{ENODEV, "perf_event_open"};
  return self;
}

ProcessEvents::ProcessEvents(OwnedFd epoll)
    : epoll_(std::move(epoll)), may_switch_(may_switch_events()) {}

ProcessEvents::~ProcessEvents() = default;

void ProcessEvents::record(bool on) {
  if (may_switch_) {
    for (const auto& [cpu, ring] : rings_) ring->record(on);
  } else if (on) {
    add_missing_rings();
  } else {
    rings_.clear();
  }
}

int ProcessEvents::fd_of(int cpu) const {
  const auto ring = rings_.find(cpu);
  return ring == rings_.end() ? -1 : ring->second->waker();
}

void ProcessEvents::wake(bool on) {
  if (!may_switch_) return;
  for (const auto& [cpu, ring] : rings_) ring->wake(on);
}

ProcessEvents::Batch ProcessEvents::take() {
  Batch batch;
  // A child's fork may be in a ring that is read later, and its own birth in one that has just been
  // read. After a pass that finds nothing, no cause of what was found is missing.
  bool found = true;
  for (int pass = 0; found && pass < kMostPassesOverRings; ++pass) {
    found = false;
    for (const auto& [cpu, ring] : rings_) found = ring->empty_into(batch) || found;
  }
  std::ranges::stable_sort(batch.events, {}, &ProcessEvent::when_ns);
  return batch;
}

void ProcessEvents::follow_cpus() {
  std::erase_if(rings_, [](const auto& entry) { return !entry.second->has_run(); });
  add_missing_rings();
}

void ProcessEvents::add_missing_rings() {
  for (int cpu = 0, cpus = ::get_nprocs_conf(); cpu < cpus; ++cpu)
    if (!rings_.contains(cpu) && add_ring(cpu) && may_switch_) rings_.at(cpu)->record(true);
}

Status ProcessEvents::add_ring(int cpu) {
  DROVER_TRY(PerfRing waker, open_dummy_event(cpu, 1, PerfUse::kWake, !may_switch_));
  DROVER_TRY(PerfRing records, open_dummy_event(cpu, kRingPages, PerfUse::kRead, !may_switch_));
  epoll_event wanted{EPOLLIN, {}};
  if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, waker.fd(), &wanted) < 0)
    return errno_error("epoll_ctl");
  rings_[cpu] = std::make_unique<Ring>(std::move(records), std::move(waker));
  return {};
}

}  // namespace drover
