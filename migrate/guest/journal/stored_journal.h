// A replay's view of what home has stored: the journal, and the frames and contents that it refers
// to. They are fetched as they are needed, so their size costs no memory here.
#pragma once

#include <deque>
#include <list>
#include <map>
#include <set>

#include "common/net/secure_channel.h"
#include "migrate/guest/journal/counter_samples.h"
#include "migrate/guest/journal/entry_times.h"
#include "migrate/guest/journal/replay_clock.h"
#include "migrate/journal/messages.h"

namespace drover {

class StoredJournal {
 public:
  /// `home` says nothing unasked meanwhile. It outlives this, as does `clock`, which is told of
  /// each entry that is taken.
  StoredJournal(SecureChannel& home, const ProtectOrder& order, ReplayClock& clock)
      : home_(home), clock_(clock), size_(order.journal_bytes), late_position_(order.position) {}

  /// Has `entries` reach far enough for a look ahead, or to the end.
  Status fill();
  /// Instead of `fill` and `take`: passes all entries to `use`, as they were recorded.
  Status read_all(const std::function<Status(JournalEntry)>& use);
  /// The next ones.
  const std::deque<JournalEntry>& entries() const { return entries_; }
  JournalEntry take();
  /// The next entry is a mark. It and the others before the entry at that index become one, behind
  /// that entry.
  void postpone_marks(std::ptrdiff_t index);
  /// Whether one that is_step() may be left.
  bool has_steps() const { return steps_ > 0 || fetched_ < size_; }
  /// The next kReading with this key, or else the last that was taken; null if there is none.
  const JournalEntry* nearest_reading(std::uint64_t key) const;
  /// The next step of a thread, but `skipped`; null if there is none among the entries.
  const JournalEntry* next_step(std::int32_t tid, std::size_t skipped = 0) const;
  /// Makes the next call another thread's. False if it was interrupted, or has not ended.
  Result<bool> reassign_call(std::int32_t tid);
  /// The next result of the instruction at that address. These have no place in the order.
  std::optional<std::uint64_t> take_instruction(ForeignAddress site);
  /// The time of the mark before the instruction with that result. Only `read_all` keeps those.
  std::optional<std::int64_t> time_of_instruction(std::uint64_t result) const;
  CounterSamples& counter() { return counter_; }
  /// Whether the lost body is known to have made no reading of the counter that was not recorded.
  bool has_all_counter_readings() const { return is_counter_recorded_ && fetched_ >= size_; }
  /// Whether the next poll with this key, by whichever thread, has found nothing.
  bool finds_nothing(std::uint64_t poll_key) const;
  /// Leaves out the polls that were under way at the loss, and have found nothing since.
  void settle_last_polls();
  /// Only an empty journal has none.
  bool has_marks() const { return has_marks_; }
  /// How many have been taken.
  std::uint64_t taken() const { return taken_; }
  const EntryTimes& times() const { return times_; }

  Result<Frame> frame_at(std::uint64_t position);
  /// `origin` is at home.
  Result<Bytes> read(OutputOrigin origin, std::size_t size);
  Result<Bytes> fetch(const StoredAsked& asked);

 private:
  struct Window {
    OutputOrigin origin;
    Bytes bytes;
  };

  using Position = std::deque<JournalEntry>::iterator;

  Status fetch_entries(const std::function<Status(JournalEntry)>& use);
  void note_time(const JournalEntry& entry);
  bool keep_instruction(const JournalEntry& entry);
  void add(JournalEntry entry);
  std::vector<Position> last_of_thread(std::int32_t tid, std::size_t count);
  void erase(const std::vector<Position>& last_first);
  bool remove_poll_call(std::int32_t tid);
  bool remove_brief_mask(std::int32_t tid);
  void count(const JournalEntry& entry);
  void discount(const JournalEntry& entry);
  Result<ByteView> bytes_at(const OutputOrigin& origin);

  SecureChannel& home_;
  ReplayClock& clock_;
  std::uint64_t size_;
  std::uint64_t late_position_;  // of the frames that home has sent after the journal's end
  std::set<std::uint64_t> empty_at_end_;  // keys of polls
  std::set<std::int32_t> in_brief_mask_;  // threads, as far as entries have been fetched
  std::set<std::int32_t> has_had_frame_;  // the same, since their last poll
  std::deque<JournalEntry> instructions_;
  std::map<std::uint64_t, std::int64_t> instruction_times_;  // by result
  CounterSamples counter_;
  bool is_counter_recorded_ = false;  // by the last sample that was fetched
  std::int64_t last_mark_ns_ = 0;     // that was fetched
  bool has_marks_ = false;
  std::uint64_t fetched_ = 0;
  Bytes incomplete_;  // an entry's beginning
  std::deque<JournalEntry> entries_;
  std::size_t data_bytes_ = 0;  // of those
  std::uint64_t taken_ = 0;
  EntryTimes times_;
  std::size_t steps_ = 0;                           // among the entries
  std::map<std::uint64_t, JournalEntry> readings_;  // that were taken last, by key
  std::list<Window> windows_;                       // the one that was used last comes first
};

}  // namespace drover
