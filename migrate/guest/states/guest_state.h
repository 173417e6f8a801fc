// The states of a guest (docs/internals/protocol.md, "States"). As with a deputy's, each owns what
// exists only while it lasts, and returns the next one.
#pragma once

#include "migrate/debug_switch.h"
#include "migrate/guest/states/guest_phase.h"
#include "migrate/guest/states/hosted_body.h"

namespace drover {

/// What outlasts a state.
struct GuestParts {
  Result<Sandbox> sandbox;
  ControlLine control;
  DebugFollower debug;
  HomeLink home;
  Hosting hosting = {};
  std::uint64_t epoch = 0;
  std::unique_ptr<ContentStore> contents = {};
  /// It outlasts the body, since closing its tracker would delay the kill (write_tracker.h).
  HostedImage image = {};
  std::optional<HostedBody> body = {};  ///< once its image is here

  MoveTrace trace() const { return {hosting.job, epoch}; }
  /// Tells migrated.
  void report_state(bool is_leaving);
};

class GuestState {
 public:
  using Next = std::unique_ptr<GuestState>;
  /// Null: it stays. An error ends the guest.
  using Turn = Result<Next>;

  GuestState(GuestParts& guest, GuestPhase::Value phase) : guest_(guest), phase_(phase) {}
  virtual ~GuestState() = default;

  GuestPhase::Value phase() const { return phase_; }
  /// Under which the change to it is logged.
  virtual MoveTrace trace() const { return guest_.trace(); }
  /// When its predecessor is gone.
  virtual Status enter() { return {}; }
  virtual Turn take_turn() { return Next(); }

 protected:
  static Turn stay_unless_failed(const Status& went) { return went ? Turn(Next()) : went.error(); }

  GuestParts& guest_;
  HomeLink& home_ = guest_.home;

 private:
  GuestPhase::Value phase_;
};

/// The first state (arriving.cpp).
GuestState::Next await_order(GuestParts& guest);
/// From the commit on (serving.cpp).
GuestState::Next serve_home(GuestParts& guest);

}  // namespace drover
