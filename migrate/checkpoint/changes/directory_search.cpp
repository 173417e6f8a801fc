#include "migrate/checkpoint/changes/directory_search.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {

DirectorySearch::DirectorySearch(const std::string& top, std::size_t most_entries,
                                 std::size_t most_users, std::size_t most_others)
    : entries_left_(most_entries), users_left_(most_users), others_left_(most_others) {
  consider(top);
}

bool DirectorySearch::step(const Visit& visit) {
  if (listing_) {
    const dirent* const entry = ::readdir(listing_.get());
    if (entry == nullptr || entries_left_ == 0) {
      if (entry != nullptr && is_listed_users_ && left_out_.empty()) left_out_ = listed_;
      if (entry != nullptr) is_cut_short_ = true;
      listing_.reset();
      return true;
    }
    --entries_left_;
    const std::string_view name = entry->d_name;
    if ((entry->d_type == DT_DIR || entry->d_type == DT_UNKNOWN) && name != "." && name != "..")
      consider(child_path(listed_, name));
    return true;
  }
  is_listed_users_ = !users_.empty();
  std::deque<std::string>& next = is_listed_users_ ? users_ : others_;
  if (next.empty()) return false;
  listed_ = std::move(next.front());
  next.pop_front();
  if (visit(listed_, is_listed_users_)) listing_.reset(::opendir(listed_.c_str()));
  return true;
}

// /usr has most of a system's directories, and no job's data.
void DirectorySearch::consider(const std::string& path) {
  struct statx status {};
  if (path == "/usr" ||
      ::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC,
              STATX_TYPE | STATX_MNT_ID, &status) < 0 ||
      !S_ISDIR(status.stx_mode) || (status.stx_attributes & STATX_ATTR_AUTOMOUNT) != 0)
    return;
  if (mount_ == 0) mount_ = status.stx_mnt_id;
  if (mount_ != status.stx_mnt_id) return;
  const bool is_users = ::faccessat(AT_FDCWD, path.c_str(), W_OK, AT_EACCESS) == 0;
  std::size_t& left = is_users ? users_left_ : others_left_;
  if (left > 0) {
    --left;
    (is_users ? users_ : others_).push_back(path);
  } else {
    is_cut_short_ = true;
    if (is_users && left_out_.empty()) left_out_ = path;
  }
}

}  // namespace drover::checkpoint
