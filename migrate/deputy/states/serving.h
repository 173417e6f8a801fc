// The states in which the body runs, and its calls are executed.
#pragma once

#include "migrate/deputy/states/deputy.h"

namespace drover {

class Serving : public DeputyState {
 public:
  using DeputyState::DeputyState;
  Turn take_turn() override;
  Wait next_wait() const override;
  Turn take_order() override;

 private:
  virtual NextState on_need_home(const MoveReason& reason) { return come_home(deputy_, reason); }
  Turn serve_frames();
  NextState take_event();
  Status tend_memory_wait();
  NextState tend_protection();

  LinkClock::Time freeze_checked_;
};

/// Serves while a move is prepared.
class PreCopying : public Serving {
 public:
  using Serving::Serving;
  Turn take_turn() final;
  NextState on_failure(const Error& why) final;

 private:
  /// The move's part of a turn. An error goes to `give_up`, and does not cost the body.
  virtual Turn prepare() = 0;
  virtual NextState give_up(const Error& why) = 0;
  void on_freeze() final;
};

/// Stops serving, and tells the guest to stop its body and send the rest. Stays unless P has ended.
Turn pause_for_move(Deputy& deputy, DeputyMove& move, FrameType order, ByteView payload = {});

}  // namespace drover
