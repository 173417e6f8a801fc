#include "migrate/notices.h"

#include <fmt/format.h>
#include <unistd.h>

#include "common/kernel_file.h"
#include "common/process/pidfd.h"
#include "common/process/proc_status.h"

namespace drover {
namespace {

std::string mount_and_inode(const std::string& process, int fd) {
  const ProcStatus info(read_kernel_text(fmt::format("/proc/{}/fdinfo/{}", process, fd)));
  return fmt::format("{}:{}", info.decimal("mnt_id").value_or(0), info.decimal("ino").value_or(0));
}

OwnedFd find_original_stderr(const NoticeTarget& target) {
  if (target.original.file.empty()) return duplicate_descriptor(target.pid, STDERR_FILENO);
  for (const pid_t holder : {target.pid, target.first_pid}) {
    OwnedFd fd = duplicate_descriptor(holder, STDERR_FILENO);
    if (fd && mount_and_inode("self", fd.get()) == target.original.file) return fd;
  }
  return {};
}

}  // namespace

StandardError StandardError::of(pid_t pid) {
  const std::string file = mount_and_inode(std::to_string(pid), STDERR_FILENO);
  return {file, file == mount_and_inode(std::to_string(pid), STDOUT_FILENO)};
}

OwnedFd NoticeTarget::open(Notice notice) const {
  OwnedFd fd = find_original_stderr(*this);
  // A job may outlive the death of any process but its first, and still give the right output.
  const bool needs_terminal =
      notice == Notice::kGoesOn || (original.is_output_too && pid != first_pid);
  if (needs_terminal && ::isatty(fd.get()) == 0) return {};
  return fd;
}

}  // namespace drover
