// The guest: the program that hosts one body on a node that is not its home.
#pragma once

#include <chrono>
#include <deque>
#include <memory>
#include <optional>

#include "common/net/secure_channel.h"
#include "migrate/control_line.h"
#include "migrate/debug_switch.h"
#include "migrate/guest/arrival/body_image.h"
#include "migrate/guest/arrival/mapped_away.h"
#include "migrate/guest/contents/cached_contents.h"
#include "migrate/guest/departure/departure.h"
#include "migrate/guest/journal/replay.h"
#include "migrate/guest/journal/snapshots.h"
#include "migrate/guest/link/body_lease.h"
#include "migrate/guest/link/home_wait.h"
#include "migrate/guest/states/guest_phase.h"
#include "migrate/lease.h"
#include "migrate/move_trace.h"
#include "migrate/order.pb.h"
#include "remote-syscall/guest/supervisor/body_supervisor.h"

namespace drover {

class Guest {
 public:
  /// `sandbox` is started before there is a guest, and so has nothing of what that is told. If it
  /// has failed, home hears why. `control` is the socket to migrated, `root` the directory that is
  /// for enter_guest_root.
  Guest(Result<Sandbox> sandbox, LocalSocket control, std::string root, DebugFollower debug)
      : control_(std::move(control)), debug_(std::move(debug)), sandbox_(std::move(sandbox)) {
    hosting_.guest_root = std::move(root);
  }

  /// Serves until the body is gone. The value is the program's exit status.
  int run();

 private:
  MoveTrace trace() const { return {job_, epoch_}; }
  Status start();
  Status ask_clocks();
  Status take_image();
  void supervise();
  Status replay();
  Status await_commit();
  Status begin_to_record();
  Status end_bundle() { return recorder_ ? recorder_->end_bundle() : Status{}; }
  Status take_snapshot(const Frame& frame);
  Status during_snapshot();
  Status serve();
  Result<std::chrono::nanoseconds> tend_body();
  Status wait_for_anything(int children, std::chrono::nanoseconds longest);
  Status serve_home_frames();
  bool has_heard_all();
  bool body_is_over() const { return supervisor_->ended() || supervisor_->exiting(); }
  Status hear_home();
  Result<std::optional<Frame>> receive_from_home();
  Status stay_in_touch();
  Status put_off_frames();
  Result<Frame> receive_while_freezing();
  Status freeze();
  Status run_body();
  Status keep_lease();
  Status await_home();
  bool must_move() const { return home_wait_ && home_wait_->must_move(); }
  bool is_held() const;
  Status beat();
  Status say_alive();
  void report_state();
  Status home_waits();
  void end_body();
  void say_last(FrameType word, const Status& outcome);
  std::uint64_t cpu_here_ns() const;
  std::uint64_t cpu_away_ns();

  // Of a move of its body (guest_leave.cpp).
  Status on_held_pages(const Frame& frame);
  Status prepare(const Frame& frame);
  void begin_departure(PrepareOrder order);
  Result<std::chrono::nanoseconds> tend_departure();
  Status unprepare();
  void end_departure();
  Status leave(std::optional<HopOrder> hop, bool frees_memory = false);
  Status send_image(const MoveTrace& move);
  Status tell_progress(std::chrono::milliseconds period);

  ControlLine control_;
  DebugFollower debug_;
  Hosting hosting_;
  std::string job_;
  std::uint64_t epoch_ = 0;
  std::unique_ptr<ContentStore> contents_;
  std::optional<SecureChannel> home_;
  Result<Sandbox> sandbox_;
  HostedImage hosted_;
  bool from_guest_ = false;  // the image came from another guest, not from home
  std::optional<Body> body_;
  std::optional<MappedAway> files_;
  std::optional<CachedContents> cached_;
  std::deque<Frame> put_off_;  // of home's: heard, and not yet taken up
  std::optional<BodySupervisor> supervisor_;
  // Of a protected body.
  std::optional<Replay> replay_;  // until the commit
  std::optional<JournalRecorder> recorder_;
  std::optional<Snapshots> snapshots_;

  PageDigests held_;  // by home, for the next departure
  std::optional<Departure> departure_;
  bool is_prepared_ = false;  // home has been told
  std::chrono::steady_clock::time_point progress_told_;
  BodyLease lease_;
  LeaseAlarm alarm_;
  std::optional<HomeWait> home_wait_;             // from the commit on, unless home is too old
  std::chrono::steady_clock::time_point beaten_;  // to home
  std::chrono::steady_clock::time_point long_calls_checked_;
  bool home_has_more_ = true;  // than has been received, as far as we know
  bool body_changed_ = true;   // a SIGCHLD has been taken, and no look at the threads since
  GuestPhase phase_;
};

}  // namespace drover
