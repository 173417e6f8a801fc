// What a replayed body gets for an RDTSC that was not recorded (docs/internals/protection.md, "The
// time stamp counter in a replay").
//
// The node's own counter would end a search at once that the lost body has spent its time on. So it
// gets the lost node's, at the replay's time. But each reading stops the thread, and one that polls
// the counter would get little else done in that time. From then on the body reads the node's
// counter, and the replay counts only if the body goes on to do the work that the lost one did.
#pragma once

#include <map>

#include "migrate/guest/journal/stored_journal.h"

namespace drover {

class ReplayedCounter {
 public:
  /// All outlive this.
  ReplayedCounter(Body& body, StoredJournal& journal, const ReplayClock& clock)
      : body_(body), journal_(journal), clock_(clock) {}

  /// `fresh` is the node's counter.
  std::uint64_t read(const BodyThread& thread, std::uint64_t fresh);
  /// At the end of the replay. `recorded_ns` is the CPU time that the lost body had used by then.
  Status check_work_done(std::int64_t recorded_ns) const;
  /// The body has got this value from the journal.
  void note_recorded(std::uint64_t count);
  /// The thread waits for the journal or for the replay's time, which then set its pace.
  void note_wait(std::int32_t tid) { paid_until_ns_.erase(tid); }

 private:
  /// The CPU times at which the body began to read the node's counter.
  struct Release {
    std::int64_t used_ns = 0;
    std::int64_t recorded_ns = 0;
  };

  bool admit(const BodyThread& thread);

  Body& body_;
  StoredJournal& journal_;
  const ReplayClock& clock_;
  std::uint64_t told_ = 0;
  std::int64_t late_ns_ = 0;  // at the last recorded value
  std::optional<Release> released_;
  /// By thread: the CPU time at which its readings so far are few enough.
  std::map<std::int32_t, std::uint64_t> paid_until_ns_;
};

}  // namespace drover
