// Takes room from the images and journals of processes, without the help of their deputies, which
// may be busy or frozen.
//
// A file is evicted by a bit in its mode, and may then be cut short by anybody. Its deputy checks
// that bit after each read, and removes the file.
#pragma once

#include <functional>
#include <map>

#include "common/result.h"
#include "migrate/deputy/protection/spool_folder.h"

namespace drover {

/// What is lacking, and the bit that says so.
enum class SpoolShortage : std::uint16_t { kLimit = S_IXUSR, kDisk = S_IXGRP };

Error refusal_for(SpoolShortage shortage);
/// Says why, if it has been evicted.
Status check_not_evicted(const OwnedFd& file);

/// One look at the files, and what is decided from it.
class SpoolEviction {
 public:
  /// The files of a process that `is_spared` are not evicted.
  SpoolEviction(const std::string& folder, std::function<bool(pid_t)> is_spared);

  /// By files that are not evicted.
  std::uint64_t reserved_bytes() const;
  std::uint64_t reserved_by(uid_t user) const;
  /// The sum of what each user has reserved beyond `level`.
  std::uint64_t reserved_above(std::uint64_t level) const;
  std::uint64_t bytes_on_disk() const;

  /// Evicts the largest file of the user who has most, if that is more than `level`.
  bool evict_above(std::uint64_t level, SpoolShortage why);
  void evict_process(pid_t pid, SpoolShortage why);
  /// Frees up to about `bytes` of evicted files, and gives how many. To free a gigabyte can take
  /// half a second, so the rest is left to their deputies.
  std::uint64_t free_evicted(std::uint64_t bytes);

 private:
  bool evict(const SpoolFolder::Entry& entry, SpoolShortage why);

  SpoolFolder folder_;
  std::function<bool(pid_t)> is_spared_;
  std::vector<SpoolFolder::Entry> in_use_;
  std::vector<SpoolFolder::Entry> evicted_;
  std::map<uid_t, std::uint64_t> reserved_;
};

}  // namespace drover
