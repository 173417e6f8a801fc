// Adapts CRIU's images (https://criu.org/Images) to the circumstances of one restart. The
// checkpoint stays as it is: CRIU gets a directory with links to it, and with the images that
// differ.
//
// - Users, groups, capabilities and limits become those that the restarting process has, or less.
// - Descriptors for mosrun's standard streams become files that CRIU is handed. By itself it can
//   replace a terminal only with a terminal, and all three streams only with the same one.
// - Other pipes and sockets from outside become the root directory: it can be neither read nor
//   written, and keeps their numbers from being given to other files.
// - Programs that were upgraded become their copies.
// - Deleted files become the user's, and are recreated where the user may create them.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/store/store.h"

namespace drover::checkpoint {

/// An image is two magic numbers of 32 bits, and records (sized_records.h).
inline constexpr std::size_t kMagicBytes = 8;
inline constexpr std::size_t kLargestImage = std::size_t{256} << 20;

/// Under this key CRIU is to be handed that stream.
std::string stream_key(unsigned stream);

/// As the job knows them.
struct JobPids {
  std::vector<pid_t> living;  ///< its processes, but for those that are restored as zombies
  pid_t first_free = 0;       ///< from which on some hundred are not the job's
};

/// Fills the empty directory `into`. `programs`: provide_programs.
Result<JobPids> adapt_images(const Checkpoint& checkpoint, const std::vector<StreamUse>& streams,
                             const std::map<std::string, std::string>& programs,
                             const std::string& into);

}  // namespace drover::checkpoint
