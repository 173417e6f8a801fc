// Absolute paths without symbolic links, as the kernel shows them in /proc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace drover::checkpoint {

/// That of "/" is "/".
std::string parent_path(const std::string& path);
std::string base_name(const std::string& path);
std::string child_path(const std::string& directory, std::string_view name);
/// Also for the directory itself.
bool is_within(std::string_view path, std::string_view directory);
/// Whether it is where a reboot or a cleaner removes files (file-hierarchy(7)).
bool is_temporary(std::string_view path);
/// Whether it is the name under which NFS keeps a deleted file until that is closed.
bool is_silly_renamed(const std::string& path);
/// The same in every release, for it is stored (64-bit FNV-1a).
std::uint64_t stable_hash(std::string_view path);

/// Empty if it is no link.
std::string link_target(const std::string& link);
/// The paths of a directory's entries. Nothing if it cannot be read, or has more than `most`.
std::optional<std::vector<std::string>> list_directory(const std::string& directory,
                                                       std::size_t most = SIZE_MAX);
bool is_same_inode(const std::string& one, const std::string& other);

}  // namespace drover::checkpoint
