#include "loadd/settings.h"

#include "common/cluster/membership.h"
#include "common/net/control_bus.h"
#include "common/privileges.h"

namespace drover {

Options loadd_options() {
  Options options("loadd", "[options]",
                  "Measure this node's load, share it with other nodes, and balance the jobs.");
  for (const char* key : {"node-name", "zone", "bind-address", "control-port", "state-dir",
                          "run-dir", "members", "admin-key", "send-zones", "loadd-user", "cpus",
                          "memory-mb", "speed", "physical-host", "loadd-metrics-port", "log-level"})
    options.use(key);
  options
      .add({"sensors", 0, OptionKind::kSwitch, "", "",
            "measure the load for one second, print it, and exit"})
      .add({"simulate", 0, OptionKind::kNumber, "N", "",
            "simulate the gossip of N nodes; NAME=VALUE changes a setting", 2, kMaxMembers})
      .add({"simulate-jobs", 0, OptionKind::kText, "SCENARIO", "",
            "simulate job placement; 'list' prints the scenarios"})
      .add({"replay", 0, OptionKind::kText, "FILE", "",
            "simulate the placement of a recorded workload; NAME=VALUE changes a setting"})
      .add({"seed", 0, OptionKind::kNumber, "N", "1", "random seed for a simulation"})
      .operands(0, SIZE_MAX)
      .require_file();
  return options;
}

Result<LoaddSettings> loadd_settings(const Options& options) {
  if (!options.operands().empty()) return invalid_input(options.operands()[0] + ": not an option");
  LoaddSettings s;
  s.node = options.text("node-name");
  s.bind_address = options.text("bind-address");
  s.gossip_port = gossip_port(options.port("control-port"));
  s.metrics_port = options.port("loadd-metrics-port");
  s.state_dir = options.text("state-dir");
  s.run_dir = options.text("run-dir");
  s.members_path = options.text("members");
  s.admin_key_path = options.text("admin-key");
  s.user = options.text("loadd-user");
  s.send_zones = options.names("send-zones");
  s.cpus = static_cast<double>(options.number("cpus"));
  s.memory_bytes = options.number("memory-mb") << 20;
  s.is_personal = is_personal_daemon();
  s.speed = static_cast<double>(options.number("speed")) / 100;
  s.physical_host = options.text("physical-host");
  return s;
}

SensorSettings sensor_settings(const LoaddSettings& settings) {
  SensorSettings sensors;
  sensors.cache_path = settings.state_dir + "/speed";
  sensors.cpus = settings.cpus;
  sensors.memory_bytes = settings.memory_bytes;
  sensors.is_personal = settings.is_personal;
  sensors.speed = settings.speed;
  sensors.physical_host = settings.physical_host;
  return sensors;
}

}  // namespace drover
