// Has P make a batch of lookups, with few stops, and keeps the answers that were all true at one
// moment. Rights and errors are P's; so is every descriptor through which a content is read.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/process/injection/injection.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/home/ahead/path_walk.h"
#include "remote-syscall/home/ahead/settled_files.h"
#include "remote-syscall/home/files/files.h"
#include "remote-syscall/home/hollow/hollow_thread.h"

namespace drover {

class LookupBatch {
 public:
  struct Entry {
    Answer answer;
    HomeFile file;  ///< that P has opened for it
    PathWalk::End end;
    bool sends_content = false;  ///< even if the node's cache may have it
    bool is_answered = true;
    bool is_recent = false;  ///< it may tell of a change since older answers were taken
  };

  /// Which files may be opened.
  struct Opening {
    std::size_t most = 0;
    /// Not those that P has open: to close any descriptor of a file gives up the process's locks
    /// on it (fcntl(2)).
    std::set<std::uint64_t> inodes_open;
  };

  /// `ask_opening` is called before the first file is. The others outlive this.
  LookupBatch(const ForeignMemory& memory, const HomeFiles& files, const SettledFiles& settled,
              PathWalk& walk, std::function<Opening()> ask_opening)
      : memory_(memory),
        files_(files),
        settled_(settled),
        walk_(walk),
        ask_opening_(std::move(ask_opening)) {}

  /// A file that is still in this state may be opened however new it is: the process has written
  /// it.
  void count_as_complete(const struct stat& file) { complete_ = file; }
  /// False if it is not to be made ahead.
  bool add(const Lookup& lookup, bool sends_content);
  /// By a thread of P that is stopped.
  Status run(const HollowThread& thread);
  /// Whether a signal has stopped the process meanwhile, which its parent may know already.
  bool has_met_stop() const { return has_met_stop_; }

  /// In the order in which they were added.
  std::vector<Entry>& entries() { return entries_; }

 private:
  struct Run;

  PathWalk::End walk_to(const Lookup& lookup);
  bool may_open(const PathWalk::Node& node);
  static InjectedCall call_for(const Entry& entry, ForeignAddress path, ForeignAddress out);
  Status make(Injection& injection, const Scratch& scratch, Run& run);
  void take_result(Entry& entry, std::int64_t result, ByteView out);
  bool take_file(Entry& entry, int fd);
  bool take_content(Entry& entry, const struct stat& status);
  bool take_listing(Entry& entry);
  void check_again(Entry& entry, bool all_held_at_first_look);

  const ForeignMemory& memory_;
  const HomeFiles& files_;
  const SettledFiles& settled_;
  PathWalk& walk_;
  std::vector<Entry> entries_;
  std::function<Opening()> ask_opening_;
  std::optional<Opening> opening_;
  struct stat complete_ {};
  std::uint64_t bytes_hashed_ = 0;
  std::uint64_t bytes_of_contents_ = 0;
  bool has_met_stop_ = false;
};

}  // namespace drover
