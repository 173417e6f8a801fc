// A place on this node for a body of another, and the guest that runs in it.
//
// It may have a task-host instead, with all tasks of one user. To lose a task is harmless, so that
// is simply ended wherever a body would be sent away, and does not outlive migrated.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/clock.h"
#include "common/net/secure_channel.h"
#include "migrate/guest_status.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/guests/place_state.h"
#include "migrate/migrated/programs/programs.h"
#include "migrate/migrated/programs/spawn_cgroup.h"
#include "migrate/migrated/programs/watchdog.h"
#include "migrate/process_status.h"

namespace drover {

struct PlaceKey {
  std::string home, job;
  std::uint64_t epoch = 0;

  auto operator<=>(const PlaceKey&) const = default;  // NOLINT(modernize-use-nullptr)
  MoveTrace trace() const { return {job, epoch}; }
  /// For the log.
  std::string describe() const;
};

/// What is known of a guest, as a rule from its last GuestState.
struct GuestReport {
  GuestStatus status = GuestStatus::kPrepared;
  std::uint64_t cpu_ns = 0;
  std::uint64_t rss_bytes = 0;
  std::uint32_t lease_ms = 0;
};

/// What has become of a guest since the node became short of memory.
struct GuestShortage {
  std::uint64_t first_bytes = 0;
  std::uint64_t most_bytes = 0;  // a body that ends shows none before they are free
  std::optional<EventLoop::Clock::time_point> asked;  // its home last, to take it back
  EventLoop::Clock::time_point unanswered_since;      // the first question, or the last answer
  bool grows = false;                                 // or did, until it was paused
};

struct Place {
  Place(GuestCgroup group, uid_t uid, PlaceState::Value first)
      : outer_uid(uid), cgroup(std::move(group)), state(first) {}

  bool has_body() const { return state.used() && !request.tasks(); }
  struct Sizes {
    std::uint64_t rss_bytes = 0;  ///< of all its bodies
    /// Of the first body, with what is swapped out. A second one is the copy in which a child of
    /// fork(2) runs.
    std::optional<std::uint64_t> anonymous_bytes;
  };
  /// Of its own uid's processes below the guest (its sandbox's init has another).
  Sizes measure_bodies() const;
  std::uint64_t bodies_rss() const;

  peer::PrepareBody request;
  std::int64_t began_ms = wall_clock_ms();
  peer::Prepared answer;
  CpuHosting cpu;
  ChannelKey channel_key{};
  uid_t outer_uid = 0;
  GuestCgroup cgroup;
  std::optional<Program> program;  // the guest; none only until it has been started
  EventLoop::Hold watch;           // before the guest's socket and pidfd go
  EventLoop::Hold end_watch;       // of one that is no child of ours
  EventLoop::Hold expiry;
  EventLoop::Hold favor_end;
  std::optional<Watchdog> watchdog;  // from its first order on
  PlaceState state;
  std::string dialling;  // the ticket with which it is being connected
  GuestReport last;
  bool is_starting = false;                  // it has its order, and has not reported yet
  std::optional<std::string> not_recalled;   // why, as its home says; empty: it is on its way
  EventLoop::Clock::time_point answered_at;  // with that
  std::optional<GuestShortage> shortage;
};

}  // namespace drover
