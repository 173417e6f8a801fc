// How much a process with several threads may write to a pipe without waiting for home.
//
// All its calls wait behind bytes that do not fit, also those of a thread that the pipe's reader
// depends on. So it gets only credit that fits even if nobody reads, and none for a pipe that
// another process could fill meanwhile.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>

#include "remote-syscall/home/files/files.h"

namespace drover {

class PipeRoom {
 public:
  /// Of a process that we trace.
  explicit PipeRoom(pid_t pid) : pid_(pid) {}

  /// In bytes, for its descriptor `fd`, of which `pipe` is a duplicate. None of its writes may be
  /// under way.
  std::uint64_t of(int fd, const OwnedFd& pipe, HomeFiles& files);

 private:
  bool is_only_writer(int fd, const OwnedFd& pipe, HomeFiles& files);

  pid_t pid_;
  std::map<int, std::uint64_t> own_pipes_;  // their inodes, by descriptor
  std::chrono::steady_clock::time_point next_search_;
};

}  // namespace drover
