// Recognizes a *probe*: a thread opens a file that tells the machine's limits, reads it and closes
// it. That leaves P as it was, and runtimes do it when they like: Java's threads do whenever their
// last result is 20 ms old.
#pragma once

#include <map>
#include <optional>

#include "migrate/journal/digests.h"

namespace drover {

class ProbeWatch {
 public:
  /// A call is about to be answered or sent home. Whether it begins one.
  bool note_call(std::int32_t tid, const CallRequest& call, std::uint64_t digest);
  /// Whether that has ended one.
  bool note_result(std::int32_t tid, std::int64_t result);
  /// The same for one of home's frames about that thread.
  bool note_frame(std::int32_t tid, const Frame& frame);
  void note_step(const JournalEntry& step);
  /// What the thread has begun is none.
  void cancel(std::int32_t tid) { has_other_steps_ = probes_.erase(tid) > 0 || has_other_steps_; }

  /// Whether there have been steps that are no part of one.
  bool has_other_steps() const { return has_other_steps_; }

 private:
  struct Probe {
    std::uint64_t digest = 0;  // of its latest call
    int number = 0;            // likewise
    std::optional<std::int32_t> fd = {};
  };

  std::map<std::int32_t, Probe> probes_;  // under way, by thread
  bool has_other_steps_ = false;
};

}  // namespace drover
