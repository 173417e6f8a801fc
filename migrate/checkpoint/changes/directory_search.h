// Walks the directories of one mount in which our effective user may change something, and those
// that may lead to them: the user's first, level by level, and a little at a time.
//
// It looks up no other file. On NFS, a file that is removed during a lookup stays for a moment
// under another name, and its directory cannot be removed (the kernel's fs/nfs/dir.c, nfs_unlink).
#pragma once

#include <dirent.h>

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>

namespace drover::checkpoint {

class DirectorySearch {
 public:
  static constexpr std::size_t kMostUsers = 20'000;
  static constexpr std::size_t kMostOthers = 1000;

  /// It reads at most so many entries of any kind.
  DirectorySearch(const std::string& top, std::size_t most_entries,
                  std::size_t most_users = kMostUsers, std::size_t most_others = kMostOthers);

  /// Gets each directory before it is listed; false: it is not to be.
  using Visit = std::function<bool(const std::string& path, bool is_users)>;
  /// Deals with one directory or entry. False at the end.
  bool step(const Visit& visit);

  std::size_t entries_left() const { return entries_left_; }
  /// A directory of the user's that a limit has cut off; empty if none is known.
  const std::string& left_out() const { return left_out_; }
  /// Whether a limit has cut off anything.
  bool is_cut_short() const { return is_cut_short_; }

 private:
  void consider(const std::string& path);

  std::uint64_t mount_ = 0;
  std::size_t entries_left_;
  std::size_t users_left_;
  std::size_t others_left_;
  std::deque<std::string> users_;
  std::deque<std::string> others_;
  std::string listed_;
  bool is_listed_users_ = false;
  std::unique_ptr<DIR, int (*)(DIR*)> listing_{nullptr, ::closedir};
  std::string left_out_;
  bool is_cut_short_ = false;
};

}  // namespace drover::checkpoint
