#include "migrate/deputy/stopping/clones.h"

#include <fmt/format.h>
#include <linux/kcmp.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <thread>

#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"
#include "migrate/process_tree.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kBriefPair{100};
constexpr std::pair<int, const char*> kSharedByClones[] = {
    {KCMP_VM, "address space"}, {KCMP_FILES, "descriptor table"}, {KCMP_FS, "working directory"}};

/// Null if nothing.
const char* shared_part(pid_t pid, pid_t other) {
  for (const auto& [kind, name] : kSharedByClones) {
    if (syscall(SYS_kcmp, pid, other, kind, 0, 0) != 0) continue;
    // Processes that are exiting have none of these, and so compare equal.
    const auto status = ProcStatus::read(other);
    const bool is_another = status && status->has_memory() &&
                            status->decimal("Tgid") != static_cast<std::uint64_t>(pid);
    return is_another ? name : nullptr;
  }
  return nullptr;
}

std::vector<pid_t> threads_or_none(pid_t pid) {
  auto threads = threads_of(pid);
  return threads ? *std::move(threads) : std::vector<pid_t>();
}

/// The directory has two links, and one for each thread, also for a leading one that has exited
/// (proc_task_getattr() in fs/proc/base.c). That is far cheaper to ask than to list it.
bool has_one_thread(pid_t pid) {
  struct stat directory {};
  return stat(fmt::format("/proc/{}/task", pid).c_str(), &directory) == 0 &&
         directory.st_nlink == 3;
}

bool waits_in_vfork(pid_t pid) {
  return std::ranges::any_of(threads_or_none(pid), [](pid_t tid) {
    const auto call =
        std::strtol(read_kernel_text(fmt::format("/proc/{}/syscall", tid)).c_str(), nullptr, 10);
    return call == SYS_vfork || call == SYS_clone || call == SYS_clone3;
  });
}

std::set<pid_t> clone_candidates(pid_t pid, CloneSearch search) {
  std::set<pid_t> tasks;
  for (const pid_t other :
       search == CloneSearch::kFamily ? children_of(pid) : possible_clones(pid)) {
    // The possible clones of a new program include threads, each of which would list all again.
    if (tasks.insert(other).second && search == CloneSearch::kThreads && !has_one_thread(other))
      std::ranges::copy(threads_or_none(other), std::inserter(tasks, tasks.end()));
  }
  // Also of a new program, for an exec does not end CLONE_FS.
  if (const auto stat = ProcStat::read(pid))
    tasks.insert(static_cast<pid_t>((*stat)[ProcStat::kParent]));
  return tasks;
}

}  // namespace

Status check_shares_nothing(pid_t pid, CloneSearch search) {
  const auto deadline = std::chrono::steady_clock::now() + kBriefPair;
  for (const pid_t other : clone_candidates(pid, search)) {
    while (const char* const part = shared_part(pid, other)) {
      if (search != CloneSearch::kProcesses && waits_in_vfork(pid)) break;
      if (std::chrono::steady_clock::now() > deadline)
        return unmovable(fmt::format("declined: shares its {} with process {}", part, other));
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
  }
  return {};
}

}  // namespace drover
