// P while its body is away, whichever body that is: who answers its frames, and the deputy's own
// work in P between the program's calls.
#pragma once

#include "migrate/deputy/protection/protection.h"
#include "migrate/deputy/serving/kept_process.h"
#include "migrate/deputy/serving/reports.h"

namespace drover {

class ServedProcess {
 public:
  /// `look_again` asks for another turn without a wait. `link` outlives this.
  ServedProcess(std::unique_ptr<AwayProcess> away, SupervisorLink& link,
                std::function<void()> look_again);
  /// Once its server has been set up.
  Status begin();
  /// It outlives this.
  void protect_by(Protection& protection) { protection_ = &protection; }

  AwayProcess& away() { return *away_; }
  HomeServer& server() { return server_; }
  /// None if its memory was not kept.
  KeptProcess* kept() { return kept_ ? &*kept_ : nullptr; }
  /// At home, from where it left.
  bool can_resume() const { return kept_ && kept_->whole(); }
  std::chrono::nanoseconds time_away() const { return link_.clock().now() - left_; }
  void note_remote_cpu(std::uint64_t ns) { remote_cpu_ns_ = std::max(remote_cpu_ns_, ns); }
  std::chrono::nanoseconds remote_cpu() const {
    return std::chrono::nanoseconds(std::min<std::uint64_t>(remote_cpu_ns_, INT64_MAX / 4));
  }
  void count(order::Counters& counters) const;

  /// A frame that is of no move.
  Status on_frame(const Frame& frame);
  /// Frees what P does not need, and tends what others see of its memory.
  Status tend(bool view_has_faults);
  std::chrono::milliseconds time_until_due() const;
  /// While a large file is read, or a slow one is opened, the body keeps its lease, and it is not
  /// the guest who is silent.
  void stay_in_touch();
  /// One that is in no call. If all are in calls, these are interrupted as for a move that comes to
  /// nothing.
  Status borrow_thread(const std::function<Status(Injection&)>& use);

  /// Who waits for pages from now on waits for the process to be at home, or for its next guest.
  /// All threads of P are stopped.
  Status pause_view();
  Status resume_view() { return away_->view ? away_->view->resume(link_.channel()) : Status{}; }
  /// The homecoming has failed: what has come of the image is old as soon as the body runs.
  Status drop_image();

 private:
  HollowThread* resting_thread();
  void drop_leftovers();
  Status tidy_held_files();
  Status release_held_files(const Frame& frame);

  std::unique_ptr<AwayProcess> away_;
  SupervisorLink& link_;
  std::function<void()> look_again_;
  Protection* protection_ = nullptr;
  CallCounters calls_;
  HomeServer server_;
  std::optional<KeptProcess> kept_;
  std::uint64_t remote_cpu_ns_ = 0;  // of the body, as its guests have said
  std::uint64_t supervisor_cpu_ns_ = 0;
  LinkClock::Time left_ = link_.clock().now();
  LinkClock::Time drop_failed_at_;  // of P's leftovers
};

}  // namespace drover
