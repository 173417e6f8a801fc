// What is read through another process's mapping becomes resident in that process, and raises its
// peak memory for good (ru_maxrss in getrusage(2)). So large mappings are read from their files.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <span>

#include "common/foreign_address.h"
#include "common/owned_fd.h"

namespace drover {

/// Smaller ones are not worth opening the file: one fault maps 64 KB anyway.
inline constexpr std::uint64_t kLeastBypassedBytes = 256 << 10;

/// Whether it is on a file system where read(2) is sure to give what a mapping shows, and open(2)
/// asks no server. Overlays are not (MappedFile::is_on_overlay).
bool reads_like_its_mappings(const OwnedFd& file);

/// Reads at `file_offset` of the file that `mapping`, the whole of one, shows. False if that is not
/// the file with this inode any more, or it cannot be read: then the mapping has to be.
bool read_bypassing(pid_t pid, ForeignRange mapping, std::uint64_t inode, std::uint64_t file_offset,
                    std::span<std::byte> into);

}  // namespace drover
