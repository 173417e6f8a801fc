// Home's files as one task sees them, and what it has learned of them. Its mount is new, so the
// kernel asks once for each name, and these questions are the task's facts. NameChanges and
// FileAccess change it.
//
// An int is an errno for the task, or 0. Where the view cannot be sure to do as home would, it
// refuses: the task is discarded, and what it is answered no longer matters.
#pragma once

#include <deque>
#include <set>

#include "migrate/tasks/host/change_log.h"
#include "migrate/tasks/host/inode.h"
#include "migrate/tasks/sandbox/launcher.h"

namespace drover::tasks {

/// Why a file is not Answer::is_ordinary, after its path.
inline constexpr char kNotOrdinary[] =
    ", which has an ACL or flags, or is on an unusual file system";
inline constexpr char kWritesTooMuch[] = "it writes too much";

class View {
 public:
  static constexpr std::size_t kMostNames = kMostLogEntries / 4;

  /// `start` outlives it. It may have refused already.
  View(HomeFiles& home, const wire::Start& start, const TaskIds& ids);

  const wire::Start& start() const { return start_; }
  const TaskIds& ids() const { return ids_; }
  ChangeLog& log() { return log_; }
  /// Null if there is none.
  Inode* inode(std::uint64_t id) { return id - 1 < inodes_.size() ? &inodes_[id - 1] : nullptr; }

  /// Null if it is missing.
  Inode* find(Inode& directory, const std::string& name);
  /// With "." and "..". A listing that `must_last` is checked at the commit in any case.
  std::vector<wire::Entry> list(Inode& directory, bool must_last);
  /// As access(2).
  int check_access(const Inode& inode, unsigned mode) const;
  /// Refuses unless the path leads to that file.
  void expect(const std::string& path, const wire::FileId& id);
  /// Makes a file for an inherited one that is written, and gives its path.
  std::string add_stream(int index);

  /// With an empty name it is in no directory.
  Inode& add_new(Inode& directory, const std::string& name, mode_t mode);
  /// For the times of files: never ahead of home's clock.
  timespec now();
  std::int64_t latest_ns() const { return latest_ns_; }
  /// See Effect::is_modified_now.
  bool has_unseen_time(const Inode& inode) const;
  void see_time(const Inode& inode);

  int refuse(wire::Cause cause, const std::string& why);
  /// For a failure to get something from home.
  int refuse(const Error& error);
  const MaybeDiscard& refusal() const { return refusal_; }

  /// Of files that are not software.
  std::uint64_t fetched_bytes() const;
  /// Home's directories that it has listed, and the names that it has then looked up in them.
  std::uint64_t walked_names() const { return walked_names_; }
  /// Once, when the task has ended.
  wire::Log finish();

 private:
  struct Lookup {
    Inode::Name name;
    Inode* found = nullptr;
    std::shared_ptr<HomeFile> home;
  };

  Inode& add(Inode* directory, const std::string& name, const struct stat& status);
  Inode* find_own_process(const std::string& name);
  Inode* adopt(Inode& directory, const std::string& name, const std::shared_ptr<HomeFile>& file);
  void check_usable(const Inode& directory, const HomeFile& file);
  std::vector<wire::Entry> list_at_home(Inode& directory, bool must_last);
  bool may_test_mount_point(const Lookup& lookup) const;
  wire::Fact fact_of(const Lookup& lookup) const;

  HomeFiles& home_;
  const wire::Start& start_;
  TaskIds ids_;
  std::int64_t began_ns_, latest_ns_ = 0, seen_ns_ = 0;
  std::uint64_t walked_names_ = 0;
  std::deque<Inode> inodes_;
  std::map<std::pair<dev_t, ino_t>, Inode*> by_identity_;
  std::set<ino_t> numbers_;
  Inode* proc_ = nullptr;
  std::vector<Lookup> lookups_;
  std::map<std::string, wire::Fact> listings_;
  ChangeLog log_;
  MaybeDiscard refusal_;
};

}  // namespace drover::tasks
