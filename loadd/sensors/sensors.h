// What a node measures about itself. Everything is read from /proc and /sys as any user may, or,
// where it is loaded, asked of the kernel module mos_acct.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"
#include "loadd/node_vector.h"

namespace drover {

struct SensorSettings {
  std::string root = "/";          ///< where proc and sys are; tests give a folder
  std::string cache_path;          ///< file that keeps the calibrated speed; empty: none
  double speed = 0;                ///< as the administrator says; 0: calibrated
  std::string physical_host;       ///< the administrator's name for it; empty: not known
  double cpus = 0;                 ///< as the administrator says; 0: counted
  std::uint64_t memory_bytes = 0;  ///< for guests, as the administrator says; 0: no limit
  /// Then the node is what loadd itself may use, which may be a part of the machine.
  bool is_personal = false;
};

/// The sensors of this node. Used by one thread.
class Sensors {
 public:
  /// Finds out what there is to read. Without a speed given or kept it is measured, which takes
  /// some tens of milliseconds of CPU time. Fails if `root` has no proc/stat.
  static Result<std::unique_ptr<Sensors>> open(const SensorSettings& settings);
  ~Sensors();

  /// The load since the last call, the first time since `open`; for a call about once a second.
  /// `now` is CLOCK_MONOTONIC; a test with a clock of its own calls it once more to begin with.
  /// What this machine does not tell is 0. Fails if there is no proc/stat.
  Result<Load> measure(std::chrono::nanoseconds now);
  /// From now on what these processes do, and this one, is no load: Drover's daemons work for
  /// guests.
  void leave_out(std::vector<pid_t> daemons);
  const Machine& machine() const;
  /// Which one tells of processes: mos_acct or proc.
  std::string_view source() const;

 private:
  struct Parts;
  explicit Sensors(std::unique_ptr<Parts> parts);

  std::unique_ptr<Parts> parts_;
};

/// All of it in lines "NAME VALUE", for people and scripts.
std::string describe(const Load& load, const Machine& machine, std::string_view source);

}  // namespace drover
