#include "tools/node_json.h"

#include <cmath>

namespace drover {

double sane(double value) { return std::isfinite(value) && value > 0 ? value : 0; }

Json to_json(const local::Node& node) {
  return {{"node", node.node()},
          {"zone", node.zone()},
          {"self", node.self()},
          {"state", node.state()},
          {"age_ms", node.age_ms()},
          {"cpus", sane(node.cpus())},
          {"slow_cpus", sane(node.slow_cpus())},
          {"speed", sane(node.speed())},
          {"load", sane(node.load())},
          {"guest_load", sane(node.guest_load())},
          {"pressure_cpu", sane(node.pressure_cpu())},
          {"pressure_memory", sane(node.pressure_memory())},
          {"steal", sane(node.steal())},
          {"free_bytes", node.free_bytes()},
          {"total_bytes", node.total_bytes()},
          {"guests", node.guests()},
          {"jobs_away", node.jobs_away()},
          {"stay", node.stay()},
          {"block", node.block()},
          {"draining", node.draining()},
          {"paused", node.paused()},
          {"guest_cpus", node.guest_cpus()},
          {"virtualization", node.virtualization()},
          {"physical_host", node.physical_host()},
          {"kernel", node.kernel()},
          {"why_not", node.why_not()}};
}

}  // namespace drover
