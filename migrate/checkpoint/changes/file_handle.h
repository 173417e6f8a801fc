// What tells a file from a later one of the same name and inode number (name_to_handle_at(2)).
#pragma once

#include <fcntl.h>

#include <array>
#include <string>

namespace drover::checkpoint {

struct HandleSpace {
  alignas(file_handle) std::array<char, sizeof(file_handle) + MAX_HANDLE_SZ> bytes{};
  file_handle* get() { return reinterpret_cast<file_handle*>(bytes.data()); }
};

/// As events of fanotify(7) have it; empty if there is none.
inline std::string handle_of(const std::string& path) {
  constexpr int kAtHandleFid = 0x200;  // AT_HANDLE_FID, Linux 6.5
  for (const int flags : {kAtHandleFid, 0}) {
    HandleSpace space;
    space.get()->handle_bytes = MAX_HANDLE_SZ;
    int mount = 0;
    if (::name_to_handle_at(AT_FDCWD, path.c_str(), space.get(), &mount, flags) == 0)
      return {space.bytes.data(), sizeof(file_handle) + space.get()->handle_bytes};
  }
  return "";
}

}  // namespace drover::checkpoint
