// The steps of a lost body that a rerun has to repeat, and the order in which it may do so
// (docs/internals/protection.md, "Reruns"). Steps are known by their index in the RecordedRun.
//
//   a barrier   comes after all required steps before it
//   a write     comes after the barriers and writes before it, and the reads of its own stream
//   an input    comes after the barriers, writes and signals before it; so does a signal
//   the end     of a file that has changed is an input that later ones and writes wait for
//   a query     may be answered as it was, at a point where an input could come, unless the rerun
//               has already learned something newer
#pragma once

#include <set>
#include <unordered_map>
#include <unordered_set>

#include "migrate/guest/rerun/recorded_files.h"

namespace drover {

class Obligations {
 public:
  /// All outlive this.
  Obligations(const RecordedRun& run, RecordedFiles& files, const SettledProcess& process,
              StoredJournal& journal)
      : run_(run), files_(files), process_(process), journal_(journal) {}

  /// To be called first, after the files have been classified.
  Status collect();

  const RecordedStep& step(std::size_t index) const { return run_.steps[index]; }
  bool are_met() const { return required_.empty(); }
  /// The first one that is not met, or kNoStep.
  std::size_t first() const { return required_.empty() ? kNoStep : *required_.begin(); }
  std::size_t next_barrier() const { return barriers_.empty() ? kNoStep : barriers_.front(); }
  /// The next kSetting or kUnmapped. Those keep their order only with barriers.
  std::size_t next_setting() const { return settings_.empty() ? kNoStep : settings_.front(); }
  std::size_t next_signal() const { return signals_.empty() ? kNoStep : signals_.front(); }
  /// The first step that keeps a later write of that stream waiting, as far as so many bytes reach.
  std::size_t first_before_writes(const RecordedStream& stream, std::size_t bytes) const;
  /// Whether a query about a descriptor before that step is unused, and would be outdated by it.
  bool outdates_query(std::size_t index) const;
  /// Whether the lost body has found nothing ready in such a wait, before that step and since what
  /// the rerun has learned.
  bool has_found_nothing(int number, const CallArguments& arguments, std::uint64_t digest,
                         std::size_t before) const;
  /// Whether an input, a signal or a query may come as far as the order goes.
  bool allows(std::size_t index) const { return gates_.empty() || index <= *gates_.begin(); }
  /// Whether the next required step of the same thread is a write, and that thread has inputs, too.
  bool precedes_write(std::size_t index) const { return before_writes_.contains(index); }
  /// By thread, the first required step, if that is such a write.
  const std::map<std::int32_t, std::size_t>& first_writes() const { return first_writes_; }
  /// Whether a barrier with that digest is still to come.
  bool awaits(std::uint64_t digest) const { return awaited_.contains(digest); }
  /// Whether a barrier before that step is still to come that may remove a path.
  bool awaits_removal(std::size_t before = kNoStep) const;
  /// P has the last affinity that the lost body has set.
  bool has_set_affinity() const { return has_set_affinity_; }
  /// Whether one is still to come that changes the limits or the scheduling of the process.
  bool awaits_change_of_process() const { return next_barrier() < last_change_of_process_; }

  /// The rerun has repeated a required step, or has been given its result.
  void meet(std::size_t index);

  /// The recorded queries with that key, in order.
  const std::vector<std::size_t>& queries(std::uint64_t key) const;
  /// The first of those that is not outdated and has not been used, or kNoStep. `since` is a
  /// further bound on its age.
  std::size_t next_query(std::uint64_t key, std::size_t since) const;
  /// The one that was used last, if it has that key and nothing has happened since; or kNoStep.
  std::size_t last_query(std::uint64_t key, std::size_t since) const;
  void use_query(std::size_t index) { learned_ = std::max(learned_, index + 1); }
  /// One more than the last write that has been repeated.
  std::size_t written() const { return written_; }
  static std::uint64_t key_of_query(int number, const CallArguments& arguments,
                                    std::uint64_t digest);

  /// The outputs of a getrandom(2) with that digest that have not been used, or null.
  const RecordedStep* take_random(std::uint64_t digest);
  /// The events of an input of an epoll instance, without those of own channels.
  Result<Bytes> events_of(std::size_t index);

 private:
  Status take_call(std::size_t index);
  Status note_status(std::size_t index);
  void take_read(std::size_t index, RecordedStream& stream);
  void add_barrier(std::size_t index);
  void require_writes();
  void find_steps_before_writes();

  const RecordedRun& run_;
  RecordedFiles& files_;
  const SettledProcess& process_;
  StoredJournal& journal_;
  std::set<std::size_t> required_;
  std::set<std::size_t> gates_;    // those that are no inputs, and the ends of growing files
  std::set<std::size_t> outputs_;  // of those, the ones that are no signals
  std::deque<std::size_t> barriers_;
  std::deque<std::size_t> signals_;
  std::deque<std::size_t> settings_;
  std::unordered_multiset<std::uint64_t> awaited_;
  std::set<std::size_t> before_writes_;
  std::map<std::int32_t, std::size_t> first_writes_;
  std::unordered_map<std::uint64_t, std::vector<std::size_t>> queries_;
  std::vector<std::size_t> descriptor_queries_;
  std::map<std::uint64_t, std::vector<std::size_t>> empty_waits_;
  std::unordered_map<std::uint64_t, std::deque<std::size_t>> random_;
  std::vector<std::size_t> removals_;
  bool has_set_affinity_ = false;
  std::size_t last_change_of_process_ = 0;  // one more than its index, as for the next three
  std::size_t last_write_to_unknown_ = 0;
  std::size_t learned_ = 0;
  std::size_t written_ = 0;
};

}  // namespace drover
