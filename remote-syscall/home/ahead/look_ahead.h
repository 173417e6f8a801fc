// Home's side of look-ahead (docs/internals/protocol.md, "Look-ahead"): answers a lookup together
// with those that are likely to follow, and has P catch up with what the program has done with the
// answers.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <unordered_map>
#include <vector>

#include "common/net/secure_channel.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/home/ahead/lookup_batch.h"
#include "remote-syscall/home/ahead/lookup_guess.h"
#include "remote-syscall/home/ahead/lookup_history.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class HomeLookAhead {
 public:
  /// The deputy holds a descriptor for each answer that opens a file, so many at most.
  static constexpr int kMostHeldFiles = 1536;

  /// Makes room for those in this program. To be called before it has a second thread: then the
  /// kernel would take milliseconds each time that the table grows (expand_fdtable() in fs/file.c).
  static void make_room_for_files();

  /// All but `orders` outlive this.
  HomeLookAhead(const ForeignMemory& memory, HomeFiles& files, const SettledFiles& settled,
                OrderTable orders)
      : memory_(memory), files_(files), settled_(settled), orders_(std::move(orders)) {}

  /// The kAnswers that is to be sent, if the call is a lookup that can be answered ahead. `thread`
  /// is the caller's, and stopped; `mode` has the bits of CallMode.
  Result<std::optional<AnswerBatch>> answer(const HollowThread& thread, const CallRequest& request,
                                            std::uint8_t mode);
  /// P is making lookups, which may take long. Nothing is being sent.
  bool is_waiting() const { return waiting_; }
  /// Makes a step that opens or closes a descriptor, by a thread that is stopped.
  Status make(const FileStep& step, Injection& injection, const Scratch& scratch);
  /// Takes up the rest of the message, after its steps.
  void note(const CatchUp& message);
  /// The process has made this file, and closes it.
  void note_written(const struct stat& file) { written_ = file; }
  /// No answer is used any more: the process is ending, or has another body.
  void forget_all();

 private:
  struct Sent {
    Lookup lookup;
    std::optional<LookupHistory::Place> place;  // none: no earlier lookup has foretold it
    HomeFile file;
    std::uint32_t status_flags = 0;
    bool was_asked = false;
    bool was_used = false;
  };
  using Places = std::vector<std::optional<LookupHistory::Place>>;

  bool begin(const HollowThread& thread);
  bool can_give_files(const HollowThread& thread, int free_fd) const;
  LookupBatch::Opening allow_opening(const HollowThread& thread,
                                     std::vector<std::int32_t>& free_fds);
  Places choose(LookupBatch& batch, const Lookup& lookup, bool lacks_content);
  bool may_lack(const Lookup& lookup) const;
  std::size_t batch_length() const;
  bool judge(LookupBatch& batch, PathWalk& walk, std::uint64_t mounts, AnswerBatch& message);
  void keep(LookupBatch& batch, const Places& places, AnswerBatch& message);

  const ForeignMemory& memory_;
  HomeFiles& files_;
  const SettledFiles& settled_;
  OrderTable orders_;  // until there is a history
  std::optional<LookupHistory> history_;
  LookupGuess guess_;
  WalkingUser user_;
  struct stat written_ {};  // the last such file
  std::uint64_t mount_of_program_ = 0;
  std::optional<bool> rights_differ_;  // among its threads, perhaps
  std::optional<bool> opens_files_;
  /// When a lookup of the program's own last led to each mount that needs a server. A compiler
  /// alternates between its project and the system's headers, so guesses may go there for
  /// kAnswerLifetime.
  std::map<std::uint64_t, std::int64_t> served_mounts_asked_ns_;

  std::map<std::uint64_t, Sent> sent_;  // by number, until the guest has dropped them
  std::size_t held_files_ = 0;
  std::uint64_t next_id_ = 0;
  std::uint64_t fd_steps_ = 0;
  std::size_t used_since_batch_ = 0;  // answers that were guessed right
  std::size_t last_length_ = 256;
  std::size_t batches_in_vain_ = 0;  // in a row: none was
  bool told_of_change_ = false;      // the last batch
  bool waiting_ = false;

  // Of the answers since the last news, which the guest uses together.
  std::optional<std::uint64_t> first_in_use_;
  std::unordered_map<Lookup, std::uint64_t, Lookup::Hash> in_use_;
  PathWalk::BusyDirectories busy_;
  std::set<std::uint64_t> mounts_opened_on_;  // by the program itself
  std::uint64_t mounts_ = 0;
  std::int64_t began_ns_ = 0;  // by the wall clock
};

}  // namespace drover
