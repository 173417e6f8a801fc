// The sending side of a pre-copy: memory is sent while its process runs, and what that writes
// meanwhile is sent again, in rounds, until little is left (Clark et al., "Live Migration of
// Virtual Machines", NSDI 2005). Only plain private memory without a file: the rest waits for the
// pause.
//
// The kernel tracks the writes of a body. It does not track those of a process at home, which would
// notice that (common/process/memory/write_tracker.h): all its pages are read again, and compared.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <unordered_map>
#include <vector>

#include "common/process/memory/write_tracker.h"
#include "migrate/image/page_stream.h"
#include "migrate/image/pre_copy_messages.h"
#include "migrate/image/sent_pages.h"

namespace drover {

/// What a sender has come to.
enum class Pace : std::uint8_t {
  kBusy,     ///< there is more to do at once
  kWaiting,  ///< for the link or the peer: to be called again after Pacer::kPause
  kDone,
};

using PageDigests = std::unordered_map<std::uint64_t, PageDigest>;  // by address

/// Sends in another way, during the first round, pages that a process has in common with others.
class SharedPages {
 public:
  SharedPages() = default;
  SharedPages(const SharedPages&) = delete;
  SharedPages& operator=(const SharedPages&) = delete;
  virtual ~SharedPages() = default;

  /// No others are of use to it.
  virtual const PageSet& candidates() const = 0;
  /// Is shown the pages in order, and gives those that the receiver gets by it.
  virtual Result<PageSet> send(ForeignAddress at, ByteView pages, PageSender& sender) = 0;
  /// The round is over.
  virtual void end() = 0;
};

/// All that it points to outlives the PreCopy.
struct RunningProcess {
  const ForeignMemory* memory = nullptr;
  const PageMap* pages = nullptr;
  WriteTracker* tracker = nullptr;  ///< null at home
  std::vector<MemoryArea> areas;    ///< from smaps, not long ago
  std::vector<ForeignRange> left_out;
  /// Calls its argument while no thread of the process runs.
  std::function<Status(const std::function<Status()>&)> while_stopped;
  bool is_body = false;
  SharedPages* shared = nullptr;
};

class PreCopy {
 public:
  /// To read and hash it, which finds what a process at home has written.
  static constexpr std::chrono::nanoseconds kToCompareAByte{1};

  /// Whether an area, from smaps, is of the kind that is pre-copied.
  static bool can_take(const MemoryArea& area);
  /// How much of these areas, from smaps, would be pre-copied.
  static std::uint64_t bytes_of(const std::vector<MemoryArea>& areas);
  /// How many of a process's `count` areas are pre-copied at most: each is mapped twice for a
  /// while, at both ends.
  static std::size_t most_areas(std::size_t count);
  /// Leaves no more than `most`, in order: those with the most pages.
  static void keep_largest(std::vector<MemoryArea>& areas, std::size_t most);

  /// `held`: what the receiver has of the process already. `channel` and `sender` outlive this.
  PreCopy(RunningProcess process, SecureChannel& channel, PageSender& sender, PageDigests held)
      : process_(std::move(process)),
        channel_(&channel),
        sender_(&sender),
        held_(std::move(held)) {}

  /// Begins a round, or sends a piece of one. It does not wait.
  Result<Pace> step();
  /// The last round, of a process that stands still with these `areas`, from smaps, and is to be
  /// laid out so. Gives the memory of which the receiver has all by then.
  Result<PageSet> complete(const std::vector<MemoryArea>& areas, const Layout& layout,
                           const ReadPages& read, const SignOfLife& alive);

  /// After `complete`, for a receiver that keeps the rounds: more of them lead to a later image.
  /// False
  /// if they have been withdrawn.
  bool go_on();

  bool is_withdrawn() const { return is_withdrawn_; }
  std::uint64_t rounds() const { return rounds_; }
  /// The most bytes that the process has had in its pre-copied areas.
  std::uint64_t size() const { return size_; }
  std::uint64_t bytes_left() const { return queue_.bytes(); }

 private:
  using Clock = std::chrono::steady_clock;

  bool is_soft_dirty() const { return process_.tracker && process_.tracker->is_soft_dirty(); }
  bool is_tracked_exactly() const { return process_.tracker && !is_soft_dirty(); }
  Result<Pace> end_round();
  Result<std::vector<MemoryArea>> as_shown(Result<std::vector<MemoryArea>> areas) const;
  bool renew_hints();
  Status begin_round();
  bool is_sooner_sent_than_found() const;
  Result<PageStates> find_written(bool is_final);
  void choose_areas(const std::vector<MemoryArea>& all, std::size_t most);
  Status announce(const PageStates& states);
  void end_sharing();
  Status withdraw(const Error& why);
  void look_for_rewritten();
  Result<PageSet> peek_at_writes() const;
  Status read_running(ForeignAddress at, std::span<std::byte> into) const;
  Status send_some(const ReadPages* read);
  Result<std::uint64_t> send_much(const ReadPages* read);
  Result<std::uint64_t> send_and_note(ForeignRange range, const ReadPages& read);
  ZeroPages zeros_for(ForeignRange range) const;
  Status send_changed(ForeignAddress at, ByteView pages);
  Status send_pages(ForeignAddress at, ByteView pages);
  bool is_wasteful() const;

  RunningProcess process_;
  SecureChannel* channel_;
  PageSender* sender_;
  PageDigests held_;
  std::optional<SentPages> sent_;  // unless writes are tracked exactly
  std::vector<Area> areas_;        // of this round
  std::vector<ForeignRange> ranges_;
  PageSet staged_;   // the areas of all rounds
  PageSet forked_;   // of them, shared with relatives
  PageSet of_base_;  // of this round's (base_mappings.h)
  PageSet own_;      // the pages that the process had when this round began
  PageSet filled_;   // the receiver may have more than zeros there
  PageSet current_;  // it has what the process had when this round began, or later
  PageSet queue_;    // of this round
  Bytes piece_ = Bytes(kPagesAtOnce);
  std::uint64_t rounds_ = 0;
  std::uint64_t size_ = 0;        // the most that the process has had
  std::uint64_t written_ = 0;     // what this round has begun with
  std::uint64_t wasted_ = 0;      // sent, and written again
  std::uint64_t since_look_ = 0;  // bytes taken from the queue
  Clock::time_point round_began_;
  Clock::time_point hints_read_ = Clock::now();
  bool is_last_round_ = false;
  bool has_new_hints_ = true;
  bool is_withdrawn_ = false;
};

}  // namespace drover
