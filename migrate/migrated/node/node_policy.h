// This node's policy as its administrator has set it at run time (mosctl stay, block, expel). It
// goes over the configuration, and outlives migrated.
#pragma once

#include <ctime>
#include <optional>
#include <string>

#include "common/result.h"
#include "migrate/migrated/node/guest_hours.h"

namespace drover {

/// In the state directory.
inline constexpr char kPolicyFile[] = "/policy";

class NodePolicy {
 public:
  /// What the configuration says, and nothing more; nothing is written down.
  explicit NodePolicy(bool block = false) : block_by_configuration_(block) {}
  /// What was set before, from the file at `path`, which need not be there. `boot` tells this boot
  /// from others (own_boot_id): draining ends with it. A damaged file is refused.
  static Result<NodePolicy> load(std::string path, std::string boot, bool block_by_configuration);

  /// Own jobs are not sent away automatically.
  bool stay() const { return now_.stay; }
  /// They are sent away wherever that is possible, for people work on this node.
  bool spare() const { return now_.spare; }
  /// No guests are taken.
  bool block() const { return sends_guests_away() || is_blocked_for_good(); }
  /// The same without pauses. drain-node restores this after a sleep or a reboot.
  bool is_blocked_for_good() const {
    return draining() || spare() || now_.block.value_or(block_by_configuration_);
  }
  /// Nor may those that are here stay, for one of the next three reasons.
  bool sends_guests_away() const { return draining() || paused_until() != 0 || is_off_hours(); }
  /// By mosctl expel.
  bool draining() const { return now_.draining; }
  /// The end of mosctl pause by the wall clock, or 0.
  std::time_t paused_until() const { return now_.paused_until; }
  /// By guest-hours.
  bool is_off_hours() const { return is_off_hours_; }
  /// Of this node's CPUs, 1 being a fixed reference; 0: as configured or measured.
  double speed() const { return now_.speed; }

  /// Each is in force at once, whether or not it can be written to disk: a node whose disk is full
  /// is one that has to be drained.
  void set_stay(bool stay);
  /// To spare also ends the staying.
  void set_spare(bool spare);
  /// Not to block any more also ends the draining.
  void set_block(bool block);
  void drain();
  /// 0 ends the pause.
  void pause_until(std::time_t end);
  /// Ends a pause that is over, and follows the hours.
  void take_time(std::time_t now, const GuestHours& hours);
  /// Refuses what is no speed.
  Status set_speed(double speed);

  /// Whether the file has the policy that is in force, and if not why.
  const Status& saved() const { return saved_; }
  /// Writes the file, as each change does.
  void save();

 private:
  struct Settings {
    bool stay = false;
    bool spare = false;
    std::optional<bool> block;  // nothing: as the configuration has it
    bool draining = false;
    double speed = 0;
    std::time_t paused_until = 0;
  };

  std::string path_;
  std::string boot_;
  bool block_by_configuration_;
  Settings now_;
  bool is_off_hours_ = false;
  Status saved_;
};

/// What the administrator is told about a policy that is not saved().
std::string unsaved_warning(const NodePolicy& policy);

}  // namespace drover
