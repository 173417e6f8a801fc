#pragma once

#include <chrono>
#include <cstdint>
#include <ctime>
#include <string>

namespace drover {

inline std::int64_t in_ns(const timespec& time) {
  return std::int64_t{time.tv_sec} * 1'000'000'000 + time.tv_nsec;
}

/// What a clock of this node says (clock_gettime(2)), in nanoseconds.
inline std::int64_t now_ns(clockid_t clock) {
  timespec t{};
  clock_gettime(clock, &t);
  return in_ns(t);
}

/// Milliseconds since 1970.
inline std::int64_t wall_clock_ms() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::milliseconds>(now).count();
}

/// In this machine's time zone. `format`: of strftime(3), for at most 63 bytes.
inline std::string local_time(std::time_t when, const char* format) {
  std::tm parts{};
  char text[64];
  return {text,
          ::localtime_r(&when, &parts) ? std::strftime(text, sizeof text, format, &parts) : 0};
}

}  // namespace drover
