// Repeats at home what a task has done, if all that it was told is still so (docs/tasks.md, "The
// commit"). The caller lets only one run at a time, and has a umask of 0.
#pragma once

#include <map>
#include <set>

#include "migrate/tasks/agent/inherited_streams.h"

namespace drover::tasks {

/// Whether it is well-formed: nothing in it is then out of range, whatever the node has meant.
Status check_log(const wire::Log& log);

class Commit {
 public:
  /// All three outlive it.
  Commit(const wire::Log& log, const wire::Outcome& outcome, InheritedStreams& streams)
      : log_(log), outcome_(outcome), streams_(streams) {}

  /// A discard has left no effect. An error, which names the file, has left some.
  Result<MaybeDiscard> run();
  /// Of the facts that do not hold.
  const std::vector<std::string>& stale_paths() const { return stale_; }

 private:
  struct File {
    OwnedFd fd;
    std::string path;
    bool appends = false;
    const wire::Effect *last = nullptr, *last_change = nullptr;
    std::int64_t others_ns = 0;  // when another process last appended to it
  };

  Result<MaybeDiscard> run_under_claims();
  MaybeDiscard claim();
  MaybeDiscard check_room() const;
  MaybeDiscard check_facts();
  Status check_not_overtaken() const;
  Status check_not_overtaken(const wire::Effect& next);
  Status apply(const wire::Effect& effect);
  static bool apply_to_file(const wire::Effect& effect, File& file);
  MaybeDiscard conflict(const std::string& path);

  const wire::Log& log_;
  const wire::Outcome& outcome_;
  InheritedStreams& streams_;
  std::set<std::string> claimed_;
  std::map<std::uint64_t, File> files_;
  std::map<std::string, const wire::Fact*> untouched_;  // of names that effects are yet to change
  std::vector<std::string> stale_;
};

}  // namespace drover::tasks
