#include "migrate/image/io_rings.h"

#include <fmt/format.h>
#include <linux/io_uring.h>

#include <algorithm>
#include <set>

#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

constexpr std::size_t kEntriesOfLibuv = 256;

Error uses_io_uring() { return unmovable("it uses io_uring"); }

/// What the kernel shows of them: io_uring_show_fdinfo() in its io_uring/fdinfo.c.
Status check_ring_descriptors(pid_t pid, std::set<std::uint64_t> inodes) {
  for (const int fd : open_descriptors(pid, SIZE_MAX).value_or(std::vector<int>())) {
    DROVER_TRY(const std::string text, read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid, fd)));
    const ProcStatus info(text);
    if (!info.line("SqHead")) continue;
    if (inodes.erase(info.decimal("ino").value_or(0)) == 0 || info.decimal("UserBufs") != 0U ||
        info.decimal("SqHead") != info.decimal("CqTail") || text.find(" op=") != std::string::npos)
      return uses_io_uring();
  }
  return inodes.empty() ? Status{} : uses_io_uring();
}

}  // namespace

// Entries stay as they are after their use, so they show what a ring is for.
Status check_rings_are_idle(const std::vector<MemoryArea>& areas, const ForeignMemory& memory) {
  std::set<std::uint64_t> inodes;
  bool has_epoll_entries = false;
  for (const MemoryArea& area : areas) {
    if (!is_io_ring(area)) continue;
    inodes.insert(area.inode);
    if (area.file_offset == IORING_OFF_SQ_RING) continue;
    Bytes entries(kEntriesOfLibuv * sizeof(io_uring_sqe));
    if (area.file_offset != IORING_OFF_SQES || area.range.size() != entries.size() ||
        !memory.read(area.range.start, entries))
      return uses_io_uring();
    for (std::size_t at = 0; at < entries.size(); at += sizeof(io_uring_sqe)) {
      const int operation = std::to_integer<int>(entries[at]);
      if (operation != IORING_OP_NOP && operation != IORING_OP_EPOLL_CTL) return uses_io_uring();
      has_epoll_entries = has_epoll_entries || operation == IORING_OP_EPOLL_CTL;
    }
  }
  if (inodes.empty()) return {};
  return has_epoll_entries ? check_ring_descriptors(memory.pid(), inodes) : uses_io_uring();
}

Status check_no_ring_worker(pid_t pid, pid_t tid) {
  constexpr std::uint64_t kIoWorker = 0x10;  // PF_IO_WORKER of linux/sched.h
  const auto stat = ProcStat::read(tid, fmt::format("/proc/{}/task", pid));
  return stat && ((*stat)[ProcStat::kFlags] & kIoWorker) != 0 ? uses_io_uring() : Status{};
}

}  // namespace drover
