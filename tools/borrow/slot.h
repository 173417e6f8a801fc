// The directory of one personal node (common/personal_files.h), for as long as it runs.
#pragma once

#include <string_view>

#include "common/owned_fd.h"
#include "common/personal_files.h"
#include "common/result.h"

namespace drover::borrow {

/// Creates personal_directory() if it is missing, and checks that it is safe.
Status make_personal_directory();

/// Others see the old file or the new one. It need not survive a crash of the machine.
Status replace_file(const std::string& path, std::string_view text);

class ClaimedSlot : public PersonalSlot {
 public:
  /// The first that no other node has.
  static Result<ClaimedSlot> claim();
  ClaimedSlot(ClaimedSlot&&) = default;
  /// Removes all but the caches.
  ~ClaimedSlot();

  std::string state_dir() const { return directory + "/state"; }
  std::string cache_dir() const { return directory + "/cache"; }
  std::string routes_dir() const { return run_dir() + "/routes"; }
  std::string log() const { return run_dir() + "/log"; }

 private:
  ClaimedSlot(PersonalSlot slot, OwnedFd lock)
      : PersonalSlot(std::move(slot)), lock_(std::move(lock)) {}
  void clean() const;

  OwnedFd lock_;
};

}  // namespace drover::borrow
