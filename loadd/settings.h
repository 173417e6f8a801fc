// What loadd is told by its configuration.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/config.h"
#include "loadd/sensors/sensors.h"

namespace drover {

struct LoaddSettings {
  std::string node;
  std::string bind_address;
  std::uint16_t gossip_port = 0;
  std::uint16_t metrics_port = 0;
  std::string state_dir;
  std::string run_dir;
  std::string members_path;
  std::string admin_key_path;
  std::string user;                     ///< that it becomes if it is started by root
  std::vector<std::string> send_zones;  ///< that own jobs may go to
  double cpus = 0;                      ///< 0: they are counted
  double speed = 0;                     ///< of this node's CPUs; 0: measured
  std::string physical_host;            ///< name of the machine that this virtual one runs on
  std::uint64_t memory_bytes = 0;       ///< for guests; 0: all that is free
  bool is_personal = false;             ///< it is started by the user of a personal cluster
};

/// The options that loadd understands.
Options loadd_options();
/// Their values, once parsed. What cannot be is an error.
Result<LoaddSettings> loadd_settings(const Options& options);
/// What the sensors are told.
SensorSettings sensor_settings(const LoaddSettings& settings);

}  // namespace drover
