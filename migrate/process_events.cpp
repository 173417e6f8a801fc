#include "migrate/process_events.h"

#include <linux/perf_event.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <ctime>
#include <span>
#include <utility>

namespace drover {
namespace {

/// More than any record has that was asked for.
constexpr std::size_t kLongestPerfRecord = 128;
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

template <class T>
T perf_field(std::span<const char> record, std::size_t offset = 0) {
  T value{};
  std::memcpy(&value, record.data() + offset, std::min(sizeof value, record.size() - offset));
  return value;
}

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

/// An event, and the memory that the kernel writes its records to.
struct MappedPerfEvent {
  struct Unmap {
    std::size_t bytes;
    void operator()(perf_event_mmap_page* page) const { ::munmap(page, bytes); }
  };
  OwnedFd fd;
  std::unique_ptr<perf_event_mmap_page, Unmap> control;
};

enum class PerfUse : std::uint8_t {
  kRead,  ///< records stay until they are read, and nobody is woken for one
  kWake,  ///< each record wakes who polls, and is overwritten unread
};

Result<MappedPerfEvent> open_dummy_event(int cpu, std::size_t pages, PerfUse use) {
  perf_event_attr attr{};
  attr.size = sizeof attr;
  attr.type = PERF_TYPE_SOFTWARE;
  attr.config = PERF_COUNT_SW_DUMMY;
  attr.disabled = 1;
  attr.task = attr.comm = attr.comm_exec = 1;
  attr.watermark = 1;
  attr.wakeup_watermark = use == PerfUse::kWake ? 1 : 0;  // 0: half of the ring
  attr.read_format = PERF_FORMAT_TOTAL_TIME_ENABLED;
  // Each record ends with the time. This is the one clock that no time namespace shifts.
  attr.sample_id_all = attr.use_clockid = 1;
  attr.sample_type = PERF_SAMPLE_TIME;
  attr.clockid = CLOCK_REALTIME;
  OwnedFd event(
      static_cast<int>(::syscall(SYS_perf_event_open, &attr, -1, cpu, -1, PERF_FLAG_FD_CLOEXEC)));
  if (!event) return errno_error("perf_event_open");
  const std::size_t bytes = (1 + pages) * static_cast<std::size_t>(::getpagesize());
  const int protection = use == PerfUse::kRead ? PROT_READ | PROT_WRITE : PROT_READ;
  void* const mapping = ::mmap(nullptr, bytes, protection, MAP_SHARED, event.get(), 0);
  if (mapping == MAP_FAILED) return errno_error("map the perf event ring buffer");
  return MappedPerfEvent{std::move(event), {static_cast<perf_event_mmap_page*>(mapping), {bytes}}};
}

}  // namespace

/// One CPU's records, and a second event that only wakes: that cannot be turned off in the first.
class ProcessEvents::Ring {
 public:
  Ring(MappedPerfEvent records, MappedPerfEvent waker)
      : records_(std::move(records)), waker_(std::move(waker)) {}

  void record(bool on) const {
    for (const MappedPerfEvent* event : {&records_, &waker_})
      ::ioctl(event->fd.get(), on ? PERF_EVENT_IOC_ENABLE : PERF_EVENT_IOC_DISABLE, 0);
  }
  void wake(bool on) const {
    ::ioctl(waker_.fd.get(), PERF_EVENT_IOC_PAUSE_OUTPUT, on ? 0UL : 1UL);
  }

  /// False if it was empty.
  bool empty_into(Batch& batch) {
    const std::uint64_t head =
        std::atomic_ref(records_.control->data_head).load(std::memory_order_acquire);
    std::uint64_t tail = records_.control->data_tail;
    if (tail == head) return false;
    // PERF_RECORD_LOST comes only with the next record that fits, which may be much later.
    if (head - tail + kLongestPerfRecord > records_.control->data_size) batch.lost = true;
    while (tail < head) {
      std::array<char, kLongestPerfRecord> copy{};
      copy_out(tail, std::span(copy).first(sizeof(perf_event_header)));
      const auto header = perf_field<perf_event_header>(copy);
      if (header.type == PERF_RECORD_LOST) batch.lost = true;
      if (header.size > sizeof header && header.size <= copy.size()) {
        copy_out(tail, std::span(copy).first(header.size));
        add_perf_record(std::span(copy).first(header.size), batch);
      }
      tail += std::max<std::size_t>(header.size, sizeof header);
    }
    std::atomic_ref(records_.control->data_tail).store(head, std::memory_order_release);
    return true;
  }

  /// Whether it has been recording at any time since this was last asked.
  bool has_run() {
    struct {
      std::uint64_t count, enabled_ns;
    } now{};
    if (::read(records_.fd.get(), &now, sizeof now) != sizeof now) return false;
    return std::exchange(enabled_ns_, now.enabled_ns) != now.enabled_ns;
  }

 private:
  /// A record may go on at the ring's beginning.
  void copy_out(std::uint64_t position, std::span<char> out) const {
    const char* const data =
        reinterpret_cast<const char*>(records_.control.get()) + records_.control->data_offset;
    const std::size_t at = position % records_.control->data_size;
    const std::size_t first = std::min<std::size_t>(out.size(), records_.control->data_size - at);
    std::memcpy(out.data(), data + at, first);
    std::memcpy(out.data() + first, data, out.size() - first);
  }

  MappedPerfEvent records_;
  MappedPerfEvent waker_;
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

ProcessEvents::ProcessEvents(OwnedFd epoll) : epoll_(std::move(epoll)) {}

ProcessEvents::~ProcessEvents() = default;

void ProcessEvents::record(bool on) {
  for (const auto& [cpu, ring] : rings_) ring->record(on);
}

void ProcessEvents::wake(bool on) {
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
  for (int cpu = 0, cpus = ::get_nprocs_conf(); cpu < cpus; ++cpu)
    if (!rings_.contains(cpu) && add_ring(cpu)) rings_.at(cpu)->record(true);
}

Status ProcessEvents::add_ring(int cpu) {
  DROVER_TRY(MappedPerfEvent waker, open_dummy_event(cpu, 1, PerfUse::kWake));
  DROVER_TRY(MappedPerfEvent records, open_dummy_event(cpu, kRingPages, PerfUse::kRead));
  epoll_event wanted{EPOLLIN, {}};
  if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, waker.fd.get(), &wanted) < 0)
    return errno_error("epoll_ctl");
  rings_[cpu] = std::make_unique<Ring>(std::move(records), std::move(waker));
  return {};
}

}  // namespace drover
