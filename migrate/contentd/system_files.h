// The files of the node's own system, which stand in for home's where they have the same SHA-256
// (docs/trust.md, "A node's own files").
#pragma once

#include <string>
#include <string_view>

#include "migrate/contentd/content_store.h"

namespace drover {

inline constexpr std::string_view kSystemDirectory = "/usr/";

inline bool is_system_path(std::string_view path) { return path.starts_with(kSystemDirectory); }

/// For contentd, which has no privileges: opens a regular file of root's that anybody may read. The
/// way to it stays on the mount of /usr and has no symbolic link (openat2(2)). Not valid otherwise.
OwnedFd open_system_file(const std::string& path);

/// How many bytes of the part the file has. Nothing unless that is all but the rest of a page.
std::optional<std::uint64_t> bytes_in_file(const OwnedFd& file, const SystemPart& part);

/// Puts the node's file into the store, if it has that content there. It is copied, since root may
/// change it. Gives the store's file, or one that is not valid.
OwnedFd take_own_copy(ContentStore& store, Sharing sharing, const ContentKey& key,
                      const SystemPart& part);

}  // namespace drover
