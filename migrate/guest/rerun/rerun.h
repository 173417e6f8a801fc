// Runs a new body freely from a stored image, until it has left each stream as the lost one did
// (docs/internals/protection.md, "Reruns"). Its outcome is a new image, and the changes that make P
// agree with it. The body itself is then of no more use.
#pragma once

#include "migrate/guest/departure/departure.h"
#include "migrate/guest/rerun/rerun_answers.h"
#include "migrate/guest/rerun/rerun_threads.h"

namespace drover {

class Rerun {
 public:
  /// From now on it is the body's journal, and taps the channel. The references outlive it.
  Rerun(Body& body, MappedAway& mapped, SecureChannel& home, const ProtectOrder& order);
  Rerun(const Rerun&) = delete;
  Rerun& operator=(const Rerun&) = delete;
  ~Rerun();

  /// Ends with kRerunEnd. `children` is a signalfd(2) of SIGCHLD. `caught_up` is called before the
  /// image is sent, and its error ends this.
  Status run(const Departure::Parts& parts, const OwnedFd& children,
             const std::function<Status()>& caught_up);

 private:
  using Clock = std::chrono::steady_clock;

  Status read_journal();
  Status start();
  Status take_turn(const OwnedFd& children);
  // These say whether they have got further.
  Result<bool> expire_timers();
  Result<bool> wait(const OwnedFd& children);
  Result<bool> resolve_stall();

  std::int64_t time_of_first_obligation() const;
  bool has_all_threads_in_p() const;
  bool is_complete();
  Status check_limits() const;
  void log_divergence() const;
  Status send_outcome(const Departure::Parts& parts);
  Status send_image(const Departure::Parts& parts);

  Body& body_;
  MappedAway& mapped_;
  SecureChannel& home_;
  ProtectOrder order_;
  BodySupervisor* supervisor_ = nullptr;
  ReplayClock timeouts_;
  StoredJournal journal_{home_, order_, timeouts_};
  RerunAnswers answers_{body_, journal_, timeouts_};
  // These are made in this order, once the journal has been read.
  std::optional<SettledProcess> process_;
  RecordedRun run_;
  std::optional<RecordedFiles> files_;
  std::optional<Obligations> obligations_;
  std::optional<RerunClock> clock_;
  std::optional<RerunCalls> calls_;
  std::optional<WaitingThreads> waiting_;
  std::optional<RerunThreads> threads_;

  Clock::time_point began_ = Clock::now();
  Clock::time_point went_on_at_ = began_;
  std::optional<Clock::time_point> stuck_since_;
  std::int64_t own_cpu_at_start_ns_ = 0;
  int events_ = 0;  // since the last look for a stall
};

}  // namespace drover
