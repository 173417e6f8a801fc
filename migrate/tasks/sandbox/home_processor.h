// Shows a task home's processor in place of the node's, so that gcc -march=native describes home.
// execve(2) ends the trapping of CPUID (arch_prctl(2)), so it is renewed for each program.
#pragma once

#include <optional>

#include "common/cpu/cpuid_table.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

/// Whether programs can tell the two apart: by vendor, model, features or caches.
bool is_same_processor(const CpuidTable& one, const CpuidTable& other);

class HomeProcessor {
 public:
  explicit HomeProcessor(const wire::ToInit& order);

  bool differs() const { return cpuid_.has_value(); }
  /// Of a process in the stop for its exec.
  Status show_to(pid_t process) const;
  /// Of a thread that is stopped for SIGSEGV. True if that was CPUID, which it is now behind.
  bool answer_cpuid(pid_t thread) const;

 private:
  Status hide_cpu_number(pid_t process) const;

  std::optional<CpuidTable> cpuid_;
  /// That getcpu(2) gives, on a node with CPUs that home lacks: programs index arrays by it.
  std::optional<std::uint32_t> cpu_number_;
};

}  // namespace drover::tasks
