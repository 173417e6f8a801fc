// The guest: the program that hosts one body on a node that is not its home. This is its loop
// (guest_state.h).
#pragma once

#include "migrate/guest/states/guest_state.h"

namespace drover {

class Guest {
 public:
  /// `sandbox` is started before there is a guest, and so has nothing of what that is told. If it
  /// has failed, home hears why. `control` is the socket to migrated, which hands over that to
  /// home. `root` is the directory for enter_guest_root. `clock` outlives this.
  Guest(Result<Sandbox> sandbox, LocalSocket control, std::string root, DebugFollower debug,
        LinkClock& clock)
      : parts_{std::move(sandbox), ControlLine(std::move(control)), std::move(debug),
               HomeLink(clock)} {
    parts_.hosting.guest_root = std::move(root);
  }

  /// Serves until the body is gone. The value is the program's exit status.
  int run();

 private:
  Status follow_states();
  void on_keepalive();

  GuestParts parts_;
  GuestPhase phase_;
  GuestState::Next state_ = await_order(parts_);
};

}  // namespace drover
