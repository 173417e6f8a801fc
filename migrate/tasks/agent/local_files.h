// How the agent reads what a node has named.
#pragma once

#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

/// Whether it is as task.proto has it, and not of a process: /proc/self would be the agent.
bool is_valid_path(std::string_view path);

/// Follows no symbolic link, and waits for no FIFO or lease. Not valid, with errno, if it fails.
OwnedFd open_exactly(const std::string& path, int flags, mode_t mode = 0);

/// Empty if it is none.
std::string link_target(int directory, const char* name);
std::string path_of_descriptor(int fd);
/// Shorter than kPartBytes only at the end of the file.
Result<std::string> read_part(const OwnedFd& file, std::uint64_t part, std::uint64_t file_size);
/// EFBIG beyond kMostListedNames, or a megabyte of them.
Result<std::vector<wire::Entry>> list_directory(const std::string& path);

}  // namespace drover::tasks
