#include "migrate/perf_ring.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <atomic>

namespace drover {

Result<PerfRing> PerfRing::open(perf_event_attr attributes, pid_t pid, int cpu, std::size_t pages,
                                Use use) {
  attributes.size = sizeof attributes;
  OwnedFd event(static_cast<int>(
      ::syscall(SYS_perf_event_open, &attributes, pid, cpu, -1, PERF_FLAG_FD_CLOEXEC)));
  if (!event) return errno_error("perf_event_open");
  const std::size_t bytes = (1 + pages) * static_cast<std::size_t>(::getpagesize());
  const int protection = use == Use::kRead ? PROT_READ | PROT_WRITE : PROT_READ;
  void* const mapping = ::mmap(nullptr, bytes, protection, MAP_SHARED, event.get(), 0);
  if (mapping == MAP_FAILED) return errno_error("map the perf event ring buffer");
  return PerfRing(std::move(event), {static_cast<perf_event_mmap_page*>(mapping), {bytes}});
}

bool PerfRing::read(const std::function<void(std::span<const char>)>& take, bool& lost) {
  const std::uint64_t head = std::atomic_ref(control_->data_head).load(std::memory_order_acquire);
  std::uint64_t tail = control_->data_tail;
  if (tail == head) return false;
  // PERF_RECORD_LOST comes only with the next record that fits, which may be much later.
  if (head - tail + kLongestRecord > control_->data_size) lost = true;
  while (tail < head) {
    std::array<char, kLongestRecord> copy{};
    copy_out(tail, std::span(copy).first(sizeof(perf_event_header)));
    const auto header = perf_field<perf_event_header>(copy);
    if (header.type == PERF_RECORD_LOST) lost = true;
    if (header.size > sizeof header && header.size <= copy.size()) {
      copy_out(tail, std::span(copy).first(header.size));
      take(std::span(copy).first(header.size));
    }
    tail += std::max<std::size_t>(header.size, sizeof header);
  }
  std::atomic_ref(control_->data_tail).store(head, std::memory_order_release);
  return true;
}

/// A record may go on at the ring's beginning.
void PerfRing::copy_out(std::uint64_t position, std::span<char> out) const {
  const char* const data = reinterpret_cast<const char*>(control_.get()) + control_->data_offset;
  const std::size_t at = position % control_->data_size;
  const std::size_t first = std::min<std::size_t>(out.size(), control_->data_size - at);
  std::memcpy(out.data(), data + at, first);
  std::memcpy(out.data() + first, data, out.size() - first);
}

void PerfRing::Unmap::operator()(perf_event_mmap_page* page) const { ::munmap(page, bytes); }

}  // namespace drover
