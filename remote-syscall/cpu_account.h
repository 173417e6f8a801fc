// The CPU time that a process, or one of its threads, has used away from home in one absence. It
// goes with it from node to node.
#pragma once

#include <map>

#include "common/process/time/cpu_time.h"
#include "common/result.h"

namespace drover {

/// User and system time as getrusage(2) and times(2) show them: what was used, shared out in the
/// proportion in which the ticks have found it to be used, neither ever less than before
/// (cputime_adjust in kernel/sched/cputime.c).
struct ShownCpuTime {
  std::uint64_t user = 0;
  std::uint64_t system = 0;

  void show(const CpuTime& used);
  bool operator==(const ShownCpuTime&) const = default;
};

struct CpuAccount {
  CpuTime used;
  ShownCpuTime shown;

  bool operator==(const CpuAccount&) const = default;
};
/// Whether a peer may say so: sums and differences of such times are numbers.
bool is_possible(const CpuAccount& account);

/// By the thread's id as it sees itself.
using CpuAccounts = std::map<std::int32_t, CpuAccount>;

}  // namespace drover
