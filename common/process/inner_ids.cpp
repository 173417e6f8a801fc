#include "common/process/inner_ids.h"

#include <sstream>
#include <string>

#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"

namespace drover {

InnerIds InnerIds::of(pid_t outer_tid) {
  InnerIds ids{outer_tid, outer_tid};
  const auto status = ProcStatus::read(outer_tid);
  if (!status) return ids;
  ids.pid = static_cast<pid_t>(status->decimal("Tgid").value_or(outer_tid));
  for (std::size_t level = 1; const auto tid = status->decimal("NSpid", level); ++level)
    ids = {static_cast<pid_t>(status->decimal("NStgid", level).value_or(*tid)),
           static_cast<pid_t>(*tid), true};
  return ids;
}

Result<pid_t> outer_thread_id(pid_t outer_pid, pid_t inner_tid) {
  DROVER_TRY(const auto tids, threads_of(outer_pid));
  for (const pid_t tid : tids)
    if (InnerIds::of(tid).tid == inner_tid) return tid;
  return Error{ESRCH, "thread " + std::to_string(inner_tid)};
}

// The list can lack a child if another one is reaped while it is read (proc_tid_children(5)).
Result<pid_t> outer_child_id(pid_t outer_parent, pid_t inner_pid) {
  constexpr int kReadings = 100;
  const std::string parent = std::to_string(outer_parent);
  const std::string path = "/proc/" + parent + "/task/" + parent + "/children";
  for (int i = 0; i < kReadings; ++i) {
    DROVER_TRY(const std::string text, read_proc_file(path));
    std::istringstream children(text);
    for (pid_t child = 0; children >> child;)
      if (InnerIds::of(child).pid == inner_pid) return child;
  }
  return Error{ESRCH, "child " + std::to_string(inner_pid)};
}

}  // namespace drover
