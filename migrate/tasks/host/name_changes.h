// What a task does to names and their attributes. Results are as in view.h. The node's kernel has
// checked what it can without permissions: that a name exists or does not, and its type.
#pragma once

#include "migrate/tasks/host/view.h"

namespace drover::tasks {

class NameChanges {
 public:
  explicit NameChanges(View& view) : view_(view) {}

  /// A regular file, a directory, or a symbolic link to `target`.
  int create(Inode& directory, const std::string& name, mode_t mode, const std::string& target);
  /// That call was an open(2) with these flags.
  void note_opened(const Inode::Name& name, unsigned flags);
  /// That thread has made the directory that was created last.
  void note_maker(std::uint32_t thread) { made_by_.emplace(thread, last_directory_at_); }
  /// That process has executed mkdir -p: it would have been content to find its directories made.
  void note_making_parents(std::uint32_t process) { making_parents_.push_back(process); }
  /// Once, when the task has ended.
  void finish();
  /// As by O_TMPFILE. Home gets nothing of it.
  int create_unnamed(Inode& directory, mode_t mode, Inode*& file);
  int link(Inode& file, Inode& directory, const std::string& name);
  int remove(Inode& directory, const std::string& name);
  int rename(const Inode::Name& from, const Inode::Name& to, unsigned flags);

  int set_mode(Inode& inode, mode_t mode);
  int set_owner(const Inode& inode, uid_t uid, gid_t gid);
  /// As futimens(2).
  int set_times(Inode& inode, timespec accessed, timespec modified);

 private:
  int check_directory(const Inode& directory);
  int check_free(Inode& directory, const std::string& name);
  int check_removal(const Inode& directory, const Inode& inode);
  int check_owner(const Inode& inode);
  int check_unlink(const Inode& directory, Inode& inode);
  void unlink(const Inode::Name& name, Inode& inode);
  void attach(const Inode::Name& name, Inode& inode);
  void detach(const Inode::Name& name, Inode& inode);
  void count_entry(Inode& directory, const Inode& inode, int change);
  void stamp(Inode& directory);

  View& view_;
  std::size_t last_directory_at_ = 0;                  // in the log
  std::multimap<std::uint32_t, std::size_t> made_by_;  // such places, by thread
  std::vector<std::uint32_t> making_parents_;
};

}  // namespace drover::tasks
