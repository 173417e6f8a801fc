#include "common/process/interrupted/sleeping_call.h"

#include <cstdint>
#include <cstdio>
#include <ctime>
#include <string>

#include "common/keepalive.h"
#include "common/process/memory/memory_map.h"

namespace drover {

Result<std::optional<ForeignAddress>> stack_once_asleep(pid_t tid,
                                                        std::chrono::milliseconds patience) {
  constexpr timespec kPause{0, 50'000};
  for (const auto deadline = std::chrono::steady_clock::now() + patience;;) {
    DROVER_TRY(const std::string text, read_proc_file("/proc/" + std::to_string(tid) + "/syscall"));
    if (!text.starts_with("running")) {
      std::uint64_t stack = 0;
      const bool in_call =
          std::sscanf(text.c_str(), "%*s %*s %*s %*s %*s %*s %*s %lx", &stack) == 1;
      return std::optional(ForeignAddress(in_call ? stack : 0));
    }
    if (std::chrono::steady_clock::now() > deadline) return std::optional<ForeignAddress>();
    nanosleep(&kPause, nullptr);
    keep_alive();
  }
}

}  // namespace drover
