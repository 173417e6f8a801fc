#include "common/process/time/clock_offsets.h"

#include <sys/stat.h>

#include <sstream>
#include <string>

#include "common/clock.h"
#include "common/process/memory/memory_map.h"

namespace drover {
namespace {

/// 0 if there is none.
ino_t namespace_at(const std::string& link) {
  struct stat status {};
  return ::stat(link.c_str(), &status) == 0 ? status.st_ino : 0;
}

// Linux 5.6 has the numbers of the clocks in place of their names.
Result<ClockOffsets> read_clock_offsets(const std::string& directory) {
  const auto text = read_proc_file(directory + "/timens_offsets");
  if (!text && text.error().code == ENOENT) return ClockOffsets{};
  if (!text) return text.error();
  ClockOffsets offsets;
  std::istringstream lines(*text);
  std::string clock;
  for (std::int64_t seconds = 0, rest = 0; lines >> clock >> seconds >> rest;)
    (clock == "monotonic" || clock == "1" ? offsets.monotonic_ns : offsets.boottime_ns) =
        seconds * 1'000'000'000 + rest;
  return offsets;
}

}  // namespace

Result<ClockOffsets> ClockOffsets::own() { return read_clock_offsets("/proc/self"); }

Result<ClockOffsets> ClockOffsets::of(pid_t pid) {
  const std::string directory = "/proc/" + std::to_string(pid);
  const ino_t its = namespace_at(directory + "/ns/time");
  if (its == 0 || its == namespace_at("/proc/self/ns/time")) return ClockOffsets{};
  if (its != namespace_at(directory + "/ns/time_for_children"))
    return unmovable("it has made a time namespace within another one");
  DROVER_TRY(const ClockOffsets theirs, read_clock_offsets(directory));
  DROVER_TRY(const ClockOffsets ours, own());
  return ClockOffsets{theirs.monotonic_ns - ours.monotonic_ns,
                      theirs.boottime_ns - ours.boottime_ns};
}

std::chrono::nanoseconds ClockOffsets::now(clockid_t clock) const {
  const bool is_boottime = clock == CLOCK_BOOTTIME || clock == CLOCK_BOOTTIME_ALARM;
  const std::int64_t offset = clock == CLOCK_MONOTONIC ? monotonic_ns
                              : is_boottime            ? boottime_ns
                                                       : 0;
  return std::chrono::nanoseconds(now_ns(clock) + offset);
}

std::string ClockOffsets::lines() const {
  const auto line = [](const std::string& clock, std::int64_t ns) {
    constexpr std::int64_t kNs = 1'000'000'000;
    const std::int64_t rest = (ns % kNs + kNs) % kNs;  // the kernel wants 0 <= nanoseconds < 1 s
    return clock + " " + std::to_string((ns - rest) / kNs) + " " + std::to_string(rest) + "\n";
  };
  return line("monotonic", monotonic_ns) + line("boottime", boottime_ns);
}

}  // namespace drover
