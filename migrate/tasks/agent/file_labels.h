// The SELinux labels of the files that a commit creates. A label depends on the creator's context,
// and the agent has that of a service. So it asks the policy what the task's process would have got
// (sel_write_create in Linux's selinuxfs.c), and has that used (attr/fscreate in proc_pid_attr(5)).
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class FileLabels {
 public:
  /// Of the task's first process; empty without SELinux.
  explicit FileLabels(std::string context = "") : context_(std::move(context)) {}

  /// A discard if labels cannot be chosen, or the task may have run a program in another context.
  MaybeDiscard check(const wire::Log& log) const;
  /// Calls `make`, which creates `path` as S_IFREG, S_IFDIR or S_IFLNK. False, with errno, if it
  /// or the labeling fails.
  bool create(const std::string& path, mode_t type, const std::function<bool()>& make) const;

 private:
  std::string ask_policy(const char* kind, const std::string& label, std::string_view name) const;

  std::string context_;
};

}  // namespace drover::tasks
