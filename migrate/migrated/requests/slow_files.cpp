#include "migrate/migrated/requests/slow_files.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>

#include "common/kernel_file.h"
#include "common/process/proc_status.h"
#include "remote-syscall/home/files/descriptors.h"
#include "remote-syscall/home/files/mount_table.h"

namespace drover {

std::string find_slow_file(pid_t pid, const Transfers& transfers) {
  constexpr std::uint64_t kFewCalls = 1000, kShareOneIn = 4;
  constexpr std::size_t kMostDescriptors = 32;
  if (transfers.calls < kFewCalls) return "";
  MountTable mounts(pid);
  for (const int fd : open_descriptors(pid, kMostDescriptors).value_or(std::vector<int>())) {
    const ProcStatus info(read_kernel_text(fmt::format("/proc/{}/fdinfo/{}", pid, fd)));
    if (info.decimal("pos").value_or(0) <= transfers.bytes / kShareOneIn) continue;
    mounts.refresh();
    const MountTable::Kind kind = mounts.kind_of(info.decimal("mnt_id").value_or(0));
    const std::string octal_flags(info.line("flags").value_or(""));
    const bool writes = (std::strtol(octal_flags.c_str(), nullptr, 8) & O_ACCMODE) != O_RDONLY;
    std::error_code error;
    if (kind == MountTable::Kind::kOther || (MountTable::is_remote(kind) && writes))
      return std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", pid, fd), error);
  }
  return "";
}

}  // namespace drover
