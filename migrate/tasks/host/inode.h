// A file in the view of one task.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "migrate/tasks/host/home_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {

struct Inode {
  struct Name {
    Inode* directory = nullptr;
    std::string name;
    bool operator==(const Name&) const = default;
  };

  std::uint64_t id = 0;  ///< for FUSE, and in the log
  struct stat status {};
  std::string target;                      ///< of a symbolic link
  std::vector<Name> names;                 ///< that the task has met; the root has none
  std::map<std::string, Inode*> children;  ///< likewise; null: missing
  /// What it was at home; of one that the task has created, the directory of home that it was in.
  std::shared_ptr<HomeFile> home;
  bool is_new = false;
  std::uint64_t birth_ns = 0;  ///< of a new one
  std::optional<int> stream;   ///< it stands for that inherited output file

  // What the task knows of it.
  bool is_examined = false;  ///< size or times, or anything of the content
  bool is_measured = false;  ///< its size, but only while it was open for appending
  bool is_listed = false;
  HomeFile::Use use;

  // What it has done to it.
  bool is_changed = false;
  bool has_changed_mode = false;
  bool has_other_name = false;  ///< than its first, at any time
  bool has_appended = false;
  bool only_appended = true;
  int appenders = 0;
  std::optional<std::uint64_t> lock_owner;
  std::optional<std::uint32_t> backing;  ///< for passthrough, as of its first open; 0: none

  bool is_directory() const { return S_ISDIR(status.st_mode); }
  bool is_regular() const { return S_ISREG(status.st_mode); }
  bool is_program() const { return may_be_program(home->path(), status); }
  /// It was created, written and removed under one name.
  bool is_temporary() const { return is_new && names.empty() && !has_other_name; }
  std::uint64_t size() const { return status.st_size; }
  /// By its first name.
  std::string path() const {
    return names.empty() ? "" : names.front().directory->path_of(names.front().name);
  }
  std::string path_of(const std::string& child) const { return path() + "/" + child; }
};

}  // namespace drover::tasks
