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
  /// As by O_TMPFILE. Home gets nothing of it.
  int create_unnamed(Inode& directory, mode_t mode, Inode*& file);
  int link(Inode& file, Inode& directory, const std::string& name);
  int remove(Inode& directory, const std::string& name);
  int rename(const Inode::Name& from, const Inode::Name& to, unsigned flags);

  int set_mode(Inode& inode, mode_t mode);
  int set_owner(const Inode& inode, uid_t uid, gid_t gid);
  int set_times(Inode& inode, std::optional<timespec> accessed, std::optional<timespec> modified);

 private:
  int check_directory(const Inode& directory);
  int check_free(Inode& directory, const std::string& name);
  int check_removal(const Inode& directory, const Inode& inode);
  int check_owner(const Inode& inode);
  int unlink(const Inode::Name& name, Inode& inode);
  void attach(const Inode::Name& name, Inode& inode);
  void detach(const Inode::Name& name, Inode& inode);
  void count_entry(Inode& directory, const Inode& inode, int change);

  View& view_;
};

}  // namespace drover::tasks
