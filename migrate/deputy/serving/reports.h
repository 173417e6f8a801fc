// What a deputy tells its migrated (order.proto), and the user of its process.
#pragma once

#include "common/clock.h"
#include "common/reason.h"
#include "migrate/control_line.h"
#include "migrate/deputy/departure/outbound.h"
#include "migrate/move_reason.h"
#include "migrate/notices.h"

namespace drover {

struct MoveReport {
  /// Of a move that begins now, from `source` to home.
  explicit MoveReport(const SupervisorLink& source, MoveReason why = MoveReason::asked())
      : from(source.node()),
        epoch(source.epoch()),
        reason(std::move(why)),
        began(source.clock().now()) {}
  MoveReport(const SupervisorLink& source, const order::Hop& hop) : MoveReport(source) {
    to = hop.target();
    epoch = hop.epoch();
  }

  std::string from;
  std::string to = "home";
  std::uint64_t epoch;  ///< as in MoveTrace
  MoveReason reason;
  LinkClock::Time began;
  MoveFigures figures;
  std::uint64_t needed_bytes = 0;
  bool again_without_pre_copy = false;
};

class DeputyReports {
 public:
  /// `count` fills in the counters that others keep. `control` and `link` outlive this.
  DeputyReports(ControlLine& control, const SupervisorLink& link, NoticeTarget process,
                std::string home_node, std::function<void(order::Counters&)> count)
      : control_(control),
        link_(link),
        process_(std::move(process)),
        home_node_(std::move(home_node)),
        count_(std::move(count)) {}

  /// Both give the counters. Only at a heartbeat of the supervisor are the body's CPU time and
  /// ours of one moment, which loadd needs; so the first is silent while those come.
  void alive();
  void heard_heartbeat();
  void progress(const TransferFigures& figures);
  void move_ended(const MoveReport& move, const Status& outcome = {});
  /// To a migrated that has been started again, and may not know what its predecessor has heard.
  void standing(bool body_lost);
  /// These two say only what has changed.
  void silence();
  void stop(bool stopped);
  void body_lost(const Error& why, std::chrono::milliseconds wait);
  void lost();
  void stops_process();
  void pause_begins();
  void wants_place(const order::WantsPlace& wanted);
  /// The link leads to the new body. Its user is told, too.
  void recovered(const std::string& from, std::uint64_t bytes, std::chrono::nanoseconds duration);
  /// Without a message it has ended by itself, and its last counters go first.
  void ended(int wait_status, const std::string& message = {});
  /// Why the process is killed or fails: a line on the job's standard error (migrate/notices.h).
  void tell_user(const std::string& text) const { write_notice(Notice::kFatal, text); }
  /// What the process survives: only a terminal gets the line.
  void inform_user(const std::string& text) const { write_notice(Notice::kGoesOn, text); }
  /// Once for each silence of its node.
  void tell_user_of_silence(const std::string& consequence);

 private:
  void write_notice(Notice notice, const std::string& text) const;
  order::DeputyEvent counters() const;
  Why reason_of(const Error& why) const;
  void say(const order::DeputyEvent& event) { static_cast<void>(control_.say(event)); }

  ControlLine& control_;
  const SupervisorLink& link_;
  NoticeTarget process_;
  std::string home_node_;
  std::function<void(order::Counters&)> count_;
  std::uint64_t moves_ = 0;
  std::uint64_t failed_moves_ = 0;
  bool said_silent_ = false;
  bool said_stopped_ = false;
  std::chrono::steady_clock::time_point heartbeat_told_;
  LinkClock::Time told_silence_;  // when that began
};

}  // namespace drover
