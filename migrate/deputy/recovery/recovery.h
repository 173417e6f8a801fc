// Gets a new body for a protected process whose node is silent or lost
// (docs/internals/protection.md, "Recovery"). A replay has no effect, so it runs while the old body
// is still waited for, and whichever of the two is heard of first goes on.
#pragma once

#include <deque>

#include "migrate/deputy/recovery/replay_target.h"
#include "migrate/deputy/serving/reports.h"
#include "migrate/deputy/serving/served_process.h"

namespace drover {

class Recovery {
 public:
  /// All outlive this.
  Recovery(Protection& protection, SupervisorLink& link, ServedProcess& process,
           DeputyReports& reports)
      : protection_(protection), link_(link), process_(process), reports_(reports) {}

  /// Why none can be begun, or why it has been given up.
  Status check_possible() const;
  /// As Protection::why_not.
  std::string why_unprotected() const;
  bool is_under_way() const { return attempt_ && attempt_->may_go_on; }
  std::uint64_t count() const { return count_; }

  /// migrated's answer, which is used in `tend`; or its word that a place has to be left.
  void take_place(order::Recover place, std::vector<OwnedFd> fds);
  /// Begins one that is due, goes on with it, or ends it because the node is heard again. True: the
  /// new body is ready for `finish`.
  bool tend();
  /// Ends one at once whose old body has been heard again, before P is served.
  void end_if_heard();
  /// To be polled; -1 if there is none.
  int target_fd() const;

  /// Resets the old link, puts the new one in its place, and has P served through that.
  Status finish();
  /// For a new body on the home node: true at once, and now and then if its homecoming fails.
  bool take_turn_to_come_home();

 private:
  /// Of one silence.
  struct Attempt {
    LinkClock::Time heard_at;  // the old body, last
    LinkClock::Time began;
    LinkClock::Time ask_at;
    Status may_go_on = {};
    std::uint32_t failures = 0;     // of replays
    bool has_rerun = false;         // with success: the image is new, and the old link is reset
    std::uint32_t lost_places = 0;  // which says nothing about the process
    std::chrono::nanoseconds spent = {};         // by the replays that have failed
    std::chrono::nanoseconds replayed_for = {};  // by this one
    std::chrono::nanoseconds waited_for_place = {};
    std::string refusal = {};  // the last
    std::optional<order::Recover> place = {};
    OwnedFd socket = {};
    std::unique_ptr<ReplayTarget> target = {};
  };

  LinkClock::Time now() const { return link_.clock().now(); }
  Status check_limits() const;
  bool is_due() const;
  void begin();
  void ask_for_place(std::chrono::nanoseconds passed);
  bool serve_replay(std::chrono::nanoseconds passed);
  void commit_rerun();
  void note_refusal(const std::string& why);
  bool is_turn_of_rerun() const;
  bool has_doubt() const;
  Status use_place(const order::Recover& place);
  bool is_old_link_readable() const;
  void note_failure(const Error& why);
  void note_lost_place(const Error& why);

  Protection& protection_;
  SupervisorLink& link_;
  ServedProcess& process_;
  DeputyReports& reports_;
  std::optional<Attempt> attempt_;
  std::uint64_t request_ = 0;  // the number of the one that is open
  std::uint64_t count_ = 0;
  LinkClock::Time comes_home_at_;
  LinkClock::Time tended_at_;
  std::deque<LinkClock::Time> recent_;
};

}  // namespace drover
