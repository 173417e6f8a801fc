// How nice a deputy is while it serves. A whole CPU elsewhere waits for each call: at the job's own
// niceness the deputy would wait for its turn among those that compute at home, and a call take ten
// times as long. But it also reads and encrypts for its job, which is not to get the CPU that way.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>

namespace drover {

class ServingNiceness {
 public:
  /// Of a deputy that has lately used `cpu_share` of a CPU.
  static int due(int of_job, double cpu_share);

  /// Sets the calling thread's, by what it has used since the last call. Once a second is enough.
  void follow(pid_t job);

 private:
  std::chrono::steady_clock::time_point since_;
  std::int64_t cpu_ns_ = 0;
};

}  // namespace drover
