// What a replayed body gets for an RDTSC that was not recorded (docs/internals/protection.md, "The
// time stamp counter in a replay").
//
// The node's own counter would end a search at once that the lost body has spent its time on. So it
// gets the lost node's, at the replay's time. But each reading stops the thread, and one that polls
// the counter would get little else done in that time. Its replay fails.
#pragma once

#include <map>

#include "migrate/guest/arrival/mapped_away.h"
#include "migrate/guest/journal/stored_journal.h"

namespace drover {

class ReplayedCounter {
 public:
  /// All outlive this.
  ReplayedCounter(Body& body, const MappedAway& files, StoredJournal& journal,
                  const ReplayClock& clock)
      : body_(body), files_(files), journal_(journal), clock_(clock) {}

  /// For the instruction at `site`. `fresh` is the node's counter.
  Result<std::uint64_t> read(const BodyThread& thread, ForeignAddress site, std::uint64_t fresh);
  /// The body has got this value from the journal.
  void note_recorded(std::uint64_t count) { told_ = count; }
  /// The thread waits for the journal or for the replay's time, which then set its pace.
  void note_wait(std::int32_t tid) { paid_until_ns_.erase(tid); }

 private:
  bool admit(const BodyThread& thread);
  bool is_in_idle_loop(ForeignAddress site);

  Body& body_;
  const MappedAway& files_;
  StoredJournal& journal_;
  const ReplayClock& clock_;
  std::uint64_t told_ = 0;
  /// By thread: the CPU time at which its readings so far are few enough.
  std::map<std::int32_t, std::uint64_t> paid_until_ns_;
  std::map<std::uint64_t, bool> idle_loops_;  // by site
};

}  // namespace drover
