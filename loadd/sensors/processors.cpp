#include "loadd/sensors/processors.h"

#include <unistd.h>

#include <algorithm>

namespace drover {
namespace {

// Fields of the line "cpu" of /proc/stat (proc_stat(5)).
constexpr std::size_t kIdle = 3;
constexpr std::size_t kIoWait = 4;
constexpr std::size_t kSteal = 7;

// Of a line "cpuN" of /proc/schedstat, in all versions from 15 (Linux 2.6.37) on.
constexpr std::uint64_t kOldestSchedstat = 15;
constexpr std::size_t kRunDelay = 7;

double tick_ns() {
  static const double tick = 1e9 / static_cast<double>(::sysconf(_SC_CLK_TCK));
  return tick;
}

/// Calls `use` with what follows the name of each "cpuN", N being a number, and among `only` unless
/// that is empty. True if it has left one out.
template <class Use>
bool for_each_cpu(std::string_view text, const std::vector<int>& only, Use use) {
  bool has_others = false;
  for (std::size_t at = 0; (at = text.find("\ncpu", at)) != std::string_view::npos;) {
    at += 4;
    const std::string_view line = text.substr(at, text.find('\n', at) - at);
    if (line.empty() || line[0] < '0' || line[0] > '9') continue;
    if (only.empty() || std::ranges::binary_search(only, number_in<int>(line).value_or(-1)))
      use(line.substr(std::min(line.find(' '), line.size())));
    else
      has_others = true;
  }
  return has_others;
}

}  // namespace

Result<ProcessorUse> Processors::measure(std::chrono::nanoseconds passed,
                                         const std::vector<int>& only) {
  const std::string stat = files_.read("/proc/stat");
  auto ticks = numbers_in(after(stat, "cpu "));
  if (ticks.size() <= kIoWait) return unexpected_state("/proc/stat: no CPU statistics");
  ProcessorUse use;
  use.is_part = for_each_cpu(stat, only, [&](std::string_view) { use.online += 1; });
  if (use.is_part) {
    std::ranges::fill(ticks, 0);
    for_each_cpu(stat, only, [&](std::string_view line) {
      const auto own = numbers_in(line);
      for (std::size_t i = 0; i < std::min(own.size(), ticks.size()); ++i) ticks[i] += own[i];
    });
  }
  use.online = std::max(use.online, 1.0);

  const double time = use.online * static_cast<double>(passed.count());
  const double idle = static_cast<double>(idle_.of(ticks[kIdle] + ticks[kIoWait])) * tick_ns();
  const double stolen =
      ticks.size() > kSteal ? static_cast<double>(steal_.of(ticks[kSteal])) * tick_ns() : 0;
  use.waiting = measure_waiting(static_cast<double>(passed.count()), only);
  if (time <= 0) return use;
  // More than there was (but for whole ticks on each CPU): the machine as a whole stood still,
  // which says nothing of its host's load.
  if (stolen <= time + use.online * tick_ns())
    use.stolen = use.online * std::min(1.0, stolen / time);
  use.running = std::clamp(use.online * (1 - idle / time) - use.stolen, 0.0, use.online);
  return use;
}

std::optional<double> Processors::measure_waiting(double passed_ns, const std::vector<int>& only) {
  const std::string text = files_.read("/proc/schedstat");
  const auto version = number_in(after(text, "version"));
  if (!version || *version < kOldestSchedstat) return std::nullopt;
  std::uint64_t delay = 0;
  for_each_cpu(text, only, [&](std::string_view line) {
    const auto numbers = numbers_in(line);
    if (numbers.size() > kRunDelay) delay += numbers[kRunDelay];
  });
  const auto grown = static_cast<double>(delay_.of(delay));
  return passed_ns > 0 ? grown / passed_ns : 0;
}

}  // namespace drover
