#include "common/process/threads/thread_list.h"

#include <algorithm>
#include <string>

#include "common/kernel_file.h"

namespace drover {

Result<std::vector<pid_t>> threads_of(pid_t pid) {
  auto listed = numbered_entries("/proc/" + std::to_string(pid) + "/task");
  if (!listed)
    return Error{listed.error().code, "list the threads of process " + std::to_string(pid)};
  std::vector<pid_t> tids = *std::move(listed);
  const auto leader = std::find(tids.begin(), tids.end(), pid);
  if (leader == tids.end()) return Error{ESRCH, "process " + std::to_string(pid)};
  std::iter_swap(tids.begin(), leader);
  return tids;
}

}  // namespace drover
