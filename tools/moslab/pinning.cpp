#include "tools/moslab/pinning.h"

#include <sched.h>

#include <string>

namespace drover::moslab {

Result<std::vector<int>> cpus_in_turn(int nodes) {
  cpu_set_t allowed;
  if (sched_getaffinity(0, sizeof allowed, &allowed) != 0)
    return errno_error("get the CPU affinity");
  std::vector<int> cpus;
  for (int cpu = 0; std::ssize(cpus) < nodes; cpu = (cpu + 1) % CPU_SETSIZE)
    if (CPU_ISSET(cpu, &allowed)) cpus.push_back(cpu);
  return cpus;
}

Status pin_to(int cpu) {
  cpu_set_t one{};
  CPU_SET(cpu, &one);
  return sched_setaffinity(0, sizeof one, &one) == 0
             ? Status{}
             : errno_error("run on CPU " + std::to_string(cpu));
}

}  // namespace drover::moslab
