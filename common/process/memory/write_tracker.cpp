#include "common/process/memory/write_tracker.h"

#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <array>
#include <string>
#include <thread>
#include <utility>

#include "common/process/memory/userfaultfd.h"

namespace drover {
namespace {

// Older headers lack them.
constexpr std::uint64_t kFeatureWpUnpopulated = 1U << 13;
constexpr std::uint64_t kFeatureWpAsync = 1U << 15;

/// A kernel without CONFIG_MEM_SOFT_DIRTY accepts the request, and marks nothing. One with it has
/// marked every new mapping.
bool has_soft_dirty() {
  const auto smaps = read_proc_file("/proc/self/smaps");
  return smaps && smaps->find(" sd ") != std::string::npos;
}

}  // namespace

/// The process waits in mremap(2) until we have read of it (UFFD_FEATURE_EVENT_REMAP).
class WriteTracker::RemapWatch {
 public:
  RemapWatch(OwnedFd faults, OwnedFd stop)
      : faults_(std::move(faults)), stop_(std::move(stop)), thread_([this] { watch(); }) {}
  RemapWatch(const RemapWatch&) = delete;
  RemapWatch& operator=(const RemapWatch&) = delete;
  ~RemapWatch() {
    eventfd_write(stop_.get(), 1);
    thread_.join();
  }

 private:
  void watch() {
    std::array<pollfd, 2> ready{{{faults_.get(), POLLIN, 0}, {stop_.get(), POLLIN, 0}}};
    while (ready[1].revents == 0) {
      poll(ready.data(), ready.size(), -1);
      uffd_msg message{};
      while (read(faults_.get(), &message, sizeof message) == sizeof message) continue;
    }
  }

  OwnedFd faults_;
  OwnedFd stop_;
  std::thread thread_;
};

Result<WriteTracker> WriteTracker::over(Injection& injection, pid_t pid, Remaps remaps) {
  WriteTracker tracker;
  auto faults = make_user_mode_userfaultfd(injection, pid);
  uffdio_api api{UFFD_API, kFeatureWpAsync | kFeatureWpUnpopulated, 0};
  if (remaps == Remaps::kKeepMarks) api.features |= UFFD_FEATURE_EVENT_REMAP;
  if (faults && ioctl(faults->get(), UFFDIO_API, &api) == 0) {
    tracker.faults_ = *std::move(faults);
    if (remaps == Remaps::kEndTracking) return tracker;
    OwnedFd copy(fcntl(tracker.faults_.get(), F_DUPFD_CLOEXEC, 0));
    OwnedFd stop(eventfd(0, EFD_CLOEXEC));
    if (!copy || !stop) return errno_error("watch the mappings of the process");
    tracker.remaps_ = std::make_unique<RemapWatch>(std::move(copy), std::move(stop));
    return tracker;
  }
  if (!has_soft_dirty()) return refusal("the kernel cannot track writes to memory");
  const std::string path = "/proc/" + std::to_string(pid) + "/clear_refs";
  tracker.clear_refs_.reset(open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (!tracker.clear_refs_) return errno_error("open " + path);
  return tracker;
}

WriteTracker::WriteTracker() = default;
WriteTracker::WriteTracker(WriteTracker&&) noexcept = default;
WriteTracker& WriteTracker::operator=(WriteTracker&&) noexcept = default;
WriteTracker::~WriteTracker() = default;

Result<PageStates> WriteTracker::restart(const PageMap& pages, Ranges areas) {
  if (is_soft_dirty()) {
    DROVER_TRY(PageStates states, collect(pages, areas));
    if (write(clear_refs_.get(), "4", 1) != 1) return errno_error("clear the soft-dirty bits");
    return states;
  }
  for (const ForeignRange& area : areas) {
    DROVER_TRY(const bool tracked, pages.is_write_protectable(area.start));
    DROVER_CHECK(enroll(area, UFFDIO_REGISTER_MODE_WP));
    if (!tracked) DROVER_CHECK(clear_marks(area));
  }
  return collect(pages, areas);
}

// mremap(2) ends a registration, but leaves pages marked as protected: those of the neighbors with
// which the mapping merges, and before Linux 6.13 its own (mremap_userfaultfd_prep). A write then
// makes such a page writable and keeps the mark, so PAGEMAP_SCAN would never protect it again.
Status WriteTracker::clear_marks(ForeignRange range) const {
  uffdio_writeprotect wanted{{range.start.value(), range.size()}, 0};
  if (ioctl(faults_.get(), UFFDIO_WRITEPROTECT, &wanted) == 0) return {};
  return errno_error("UFFDIO_WRITEPROTECT");
}

Result<PageStates> WriteTracker::finish(const PageMap& pages, Ranges areas) {
  return collect(pages, areas);
}

Result<PageSet> WriteTracker::peek(const PageMap& pages, Ranges areas) const {
  PageStates states;
  for (const ForeignRange& area : areas) {
    DROVER_CHECK(is_soft_dirty() ? pages.add_soft_dirty_states(area, states)
                                 : pages.add_written(area, states.written));
  }
  return std::move(states.written);
}

// To register again changes nothing, and fails if the mapping is another userfaultfd's.
bool WriteTracker::has_registered(const MemoryArea& area) const {
  return faults_ && area.flags.userfault && enroll(area.range, UFFDIO_REGISTER_MODE_WP).ok();
}

Status WriteTracker::refuse_missing(ForeignRange range) const {
  return enroll(range, UFFDIO_REGISTER_MODE_WP | UFFDIO_REGISTER_MODE_MISSING);
}

Status WriteTracker::release(ForeignRange range) const {
  uffdio_range wanted{range.start.value(), range.size()};
  if (!faults_ || ioctl(faults_.get(), UFFDIO_UNREGISTER, &wanted) == 0) return {};
  return errno_error("UFFDIO_UNREGISTER");
}

Status WriteTracker::enroll(ForeignRange range, std::uint64_t mode) const {
  uffdio_register wanted{{range.start.value(), range.size()}, mode, 0};
  if (ioctl(faults_.get(), UFFDIO_REGISTER, &wanted) == 0) return {};
  return errno_error("UFFDIO_REGISTER");
}

Result<PageStates> WriteTracker::collect(const PageMap& pages, Ranges areas) {
  PageStates states;
  for (const ForeignRange& area : areas) {
    DROVER_CHECK(is_soft_dirty() ? pages.add_soft_dirty_states(area, states)
                                 : pages.add_states_and_protect(area, states));
  }
  // A page that was given back and then only read is the zero page, and has no mark.
  states.written.add(states.shared);
  return states;
}

}  // namespace drover
