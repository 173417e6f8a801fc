// What the parts of mosrun -S do with files.
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::mosrun {

/// A part of a file.
struct Extent {
  off_t offset = 0;
  off_t size = 0;
};

/// An empty file without a name in $TMPDIR, or /tmp. Writes append.
Result<OwnedFd> scratch_file();
/// All of the file, as it is now.
Extent extent_of(const OwnedFd& file);

/// For a child that does not execute a program: closes its descriptors above the standard ones.
void close_all_but(std::vector<int> kept);

/// The path of this program.
std::string own_program();
/// Where execvp(3) would find the program `name`; empty if nowhere.
std::string find_program(const std::string& name);

/// Returns when the descriptor has room, or with an error if that is not to be waited for.
using AwaitRoom = std::function<Status(int fd)>;

/// These wait for a descriptor that somebody has made non-blocking. `name` is for errors.
Status write_whole(int fd, std::string_view text, const std::string& name);
/// With `await_room` no write blocks for long.
Status copy_extent(const OwnedFd& from, Extent extent, int to, const std::string& name,
                   const AwaitRoom& await_room = {});

}  // namespace drover::mosrun
