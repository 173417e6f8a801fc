// A library that is mapped away costs a round trip, and home several times the CPU time that it
// costs in an image. So a program that leaves at its exec may first map its libraries.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>

namespace drover {

/// Returns when the process, which runs, has computed for a moment without mapping another file, or
/// waits for something; after a fraction of a second at the latest.
void await_loader(pid_t pid);

/// Tells when a large program has probably initialized itself and its libraries.
class StartWatch {
 public:
  explicit StartWatch(pid_t pid) : pid_(pid) {}

  /// It has used a second of CPU time, or none for a second, or has ended; or it is a fork of one
  /// that has started.
  bool is_over();

 private:
  pid_t pid_;
  std::uint64_t used_ns_ = 0;
  std::chrono::steady_clock::time_point has_run_ = std::chrono::steady_clock::now();
};

}  // namespace drover
