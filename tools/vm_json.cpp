#include "tools/vm_json.h"

namespace drover {

Json vm_move_json(const local::VmMove& move) {
  return {{"id", move.id()},         {"when", move.when_ms() / 1e3},
          {"vm", move.name()},       {"uuid", move.uuid()},
          {"from", move.from()},     {"to", move.to()},
          {"reason", move.reason()}, {"duration_s", move.duration_ms() / 1e3},
          {"error", move.error()}};
}

Json vm_status_json(const local::VmStatus& status) {
  Json hosts = Json::array();
  for (const local::VmHost& host : status.hosts())
    hosts.push_back({{"node", host.node()},
                     {"cpus", host.cpus()},
                     {"load", host.load()},
                     {"why_not", host.why_not()}});
  Json vms = Json::array();
  for (const local::Vm& vm : status.vms())
    vms.push_back({{"vm", vm.name()},
                   {"uuid", vm.uuid()},
                   {"host", vm.host()},
                   {"named", vm.named()},
                   {"running", vm.running()},
                   {"vcpus", vm.vcpus()},
                   {"load", vm.load()},
                   {"cpu", vm.cpu()},
                   {"memory_bytes", vm.memory_bytes()},
                   {"note", vm.note()},
                   {"advised_host", vm.advised_host()}});
  return {{"mode", status.advises_only() ? "advise" : "on"},
          {"leader", status.leader()},
          {"migrating", status.migrating()},
          {"hosts", std::move(hosts)},
          {"vms", std::move(vms)}};
}

}  // namespace drover
