// Answers the calls of a rerun: from the journal where their turn has come, by P where that can
// make no difference, and otherwise not at all. A thread whose call is not answered waits, and
// makes the call again after the recovery.
#pragma once

#include "migrate/guest/rerun/obligations.h"
#include "migrate/guest/rerun/rerun_clock.h"

namespace drover {

/// A request of a thread that has no answer yet.
struct OpenCall {
  std::int32_t tid = 0;
  CallRequest request;
  std::uint64_t digest = 0;
  std::optional<std::int64_t> deadline = {};  ///< of a wait, by the rerun's clock
  Bytes written = {};                         ///< by a write
  bool has_tried_home = false;
  std::size_t held_step = kNoStep;  ///< which it will be given when no thread runs
  std::uint64_t seen_changes = 0;  ///< SettledProcess::changes(), when it last found no event there
  /// The time at which it may get an answer without anything else happening.
  std::int64_t wakes_at = INT64_MAX;

  int number() const { return request.number; }
};

class RerunCalls {
 public:
  /// All outlive this.
  RerunCalls(Obligations& obligations, RecordedFiles& files, SettledProcess& process,
             StoredJournal& journal, const RerunClock& clock)
      : obligations_(obligations),
        files_(files),
        process_(process),
        journal_(journal),
        clock_(clock) {}

  /// For any call but a wait or a new thread. `is_stalled`: no thread runs.
  MaybeAnswer answer(OpenCall& call, bool is_stalled);

  // These serve RerunWaits, too.
  /// The file that has this number now, or null.
  RecordedFile* file(int fd) { return files_.at(fd, obligations_.next_barrier()); }
  /// Whether an input or a query may come now. If only its time is missing, the call wakes then.
  bool is_due(std::size_t step, OpenCall& call) const;
  /// The answer that the same call has had at this point.
  MaybeAnswer repeat_query(OpenCall& call, bool is_stalled);

  /// Adds what has to be changed in files and written to terminals.
  void add_adjustments(RerunEnd& end);
  /// Whether a file or terminal is about to get what it had.
  bool is_catching_up();

 private:
  MaybeAnswer pass_barrier(OpenCall& call, bool is_stalled);
  MaybeAnswer write(OpenCall& call, RecordedStream& stream, bool is_stalled);
  MaybeAnswer read(OpenCall& call, RecordedStream& stream, bool is_stalled);
  bool awaits_others(std::size_t step, OpenCall& call, bool is_stalled) const;
  bool may_write_anew(const RecordedStream& stream, std::size_t before) const;
  MaybeAnswer use_own_channel(const OpenCall& call, const RecordedFile& end);
  MaybeAnswer ask_home(OpenCall& call);
  Result<bool> may_look_up(const OpenCall& call, std::uint32_t path_index);
  MaybeAnswer look_up_again(const OpenCall& call);
  bool may_ask_about_descriptor(const OpenCall& call);
  Result<bool> is_outdated_by_writes(std::size_t index);
  MaybeAnswer recorded(const RecordedStep& step);
  std::size_t room_for_new_bytes();

  Obligations& obligations_;
  RecordedFiles& files_;
  SettledProcess& process_;
  StoredJournal& journal_;
  const RerunClock& clock_;
  std::set<const RecordedStream*> written_anew_;
  std::set<const RecordedStream*> written_files_;  // regular ones of which there are facts
};

}  // namespace drover
