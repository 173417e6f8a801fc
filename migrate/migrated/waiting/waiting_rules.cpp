#include "migrate/migrated/waiting/waiting_rules.h"

#include <algorithm>
#include <cmath>
#include <ranges>
#include <utility>

#include "migrate/process_holder.h"

namespace drover {
namespace {

constexpr std::uint64_t kMebibyte = 1 << 20;
/// A process counts as growing for kGrowingFor after it has taken another kGrowthBytes.
constexpr std::uint64_t kGrowthBytes = kMebibyte;
constexpr std::chrono::seconds kGrowingFor{1};

std::uint64_t surplus(std::uint64_t one, std::uint64_t other) { return one - std::min(one, other); }

// A page that is copied on a write shows only as a fault, and a huge page takes a single fault.
bool has_grown(const WaitingRules::Process& before, const WaitingRules::Process& now) {
  return std::max(surplus(now.bytes, before.bytes), surplus(now.faults, before.faults) * 4096) >=
         kGrowthBytes;
}

}  // namespace

std::uint64_t WaitingRules::reserve_of(std::uint64_t total, std::uint64_t available,
                                       std::uint64_t resident, double cpus) {
  const std::uint64_t left_by_others = std::min(total, available + resident);
  const auto most = static_cast<std::uint64_t>(std::max(cpus, 8.0)) * 256 * kMebibyte;
  return std::min(left_by_others / 4, std::clamp(total / 8, 128 * kMebibyte, most));
}

const std::map<pid_t, WaitingRules::Wait>& WaitingRules::update(
    TimePoint now, const Home& home, const std::vector<Process>& processes) {
  observe(now, processes);
  stop_growing(now, home, processes);
  hold_commands(now, home, processes);
  end_stalled_waits(home);
  return waits_;
}

void WaitingRules::observe(TimePoint now, const std::vector<Process>& processes) {
  std::map<pid_t, Seen> gone = std::exchange(seen_, {});
  busy_ = 0;
  for (const Process& process : processes) {
    const auto before = gone.extract(process.pid);
    Seen& own = seen_[process.pid] = before ? before.mapped() : Seen{now, process, process, now};
    if (has_grown(own.at_growth, process)) own.at_growth = process, own.grew = now;
    // A process that was stopped has had no chance to show that it is done growing.
    if (waits_.contains(process.pid) && !process.command) own.grew = now;
    own.at_growth.bytes = std::min(own.at_growth.bytes, process.bytes);
    own.has_failed_to_move = own.has_failed_to_move || (own.last.is_moving && !process.is_moving);
    own.last = process;
    own.tree_bytes = process.bytes;
    if (process.is_busy && !waits_.contains(process.pid)) ++busy_;
  }
  for (const Process& process : processes | std::views::reverse) {
    const auto parent = seen_.find(process.parent);
    if (parent == seen_.end()) continue;
    const std::uint64_t bytes = seen_.at(process.pid).tree_bytes;
    parent->second.tree_bytes += bytes;
    parent->second.largest_child = std::max(parent->second.largest_child, bytes);
  }
  std::optional<TimePoint> oldest_gone;
  for (const auto& [pid, seen] : gone) {
    oldest_gone = std::min(seen.first, oldest_gone.value_or(seen.first));
    waits_.erase(pid);
  }
  count_stalls(now, oldest_gone);
}

// Processes that began after a wait do not count as its way out: a loop that polls with sleep(1)
// would prolong it for ever.
void WaitingRules::count_stalls(TimePoint now, std::optional<TimePoint> oldest_gone) {
  const TimePoint before = std::exchange(updated_, now);
  const bool has_move = std::ranges::any_of(seen_ | std::views::values, [](const Seen& seen) {
    return seen.last.is_moving && !seen.has_failed_to_move;
  });
  for (const auto& [pid, wait] : waits_) {
    if (wait.reason != Reason::kWaitsForMemory) continue;
    Seen& own = seen_.at(pid);
    own.waited = own.waited.value_or(before);
    const bool is_independent = own.last.command && own.last.command->is_recipe && busy_ > 0;
    own.stalled += (now - before) * (is_independent ? 2.0 * kTimeout / kTimeoutOfRecipe : 1.0);
    if (has_move || (oldest_gone && oldest_gone <= own.waited)) own.stalled = {};
  }
}

void WaitingRules::stop_growing(TimePoint now, const Home& home,
                                const std::vector<Process>& processes) {
  std::map<pid_t, Wait> before = std::exchange(waits_, {});
  std::erase_if(before,
                [](const auto& wait) { return wait.second.reason == Reason::kWaitsForCpu; });
  if (home.available >= home.reserve || has_released(Release::kWithAll)) return;
  for (const Process& process : processes) {
    const Seen& own = seen_.at(process.pid);
    if (process.command || !process.may_be_stopped || own.release != Release::kNone) continue;
    if (before.contains(process.pid) || (process.is_busy && now - own.grew < kGrowingFor))
      waits_[process.pid] = {Reason::kWaitsForMemory};
  }
  // A node is of use only if it has more room than is left at home.
  for (auto& [pid, wait] : waits_) {
    const Process& process = seen_.at(pid).last;
    wait.expected_bytes =
        std::max(largest_sibling(process), process.bytes + home.reserve / waits_.size());
  }
}

// One more command than home has CPUs keeps them busy while another starts or reads.
void WaitingRules::hold_commands(TimePoint now, const Home& home,
                                 const std::vector<Process>& processes) {
  const auto is_held = [this](const Process& process) {
    return process.command && seen_.at(process.pid).started != process.command->since;
  };
  const auto peak_of = [this](const Process& process) {
    return process.command->peak_bytes > 0 ? process.command->peak_bytes : largest_sibling(process);
  };
  std::map<pid_t, std::uint64_t> peaks;  // of the oldest held command of each parent
  for (const Process& process : processes | std::views::filter(is_held))
    peaks.try_emplace(process.parent, peak_of(process));
  std::uint64_t room = surplus(home.available, home.reserve);
  int running = busy_;
  for (const Process& process : processes) {
    if (is_held(process) || !peaks.contains(process.parent)) continue;
    room = surplus(room, surplus(peaks[process.parent], seen_.at(process.pid).tree_bytes));
    if (process.command && !process.is_busy) ++running;
  }
  const bool has_timed_out = has_released(Release::kWithAll);
  for (const Process& process : processes) {
    if (!is_held(process)) continue;
    Seen& own = seen_.at(process.pid);
    const bool is_excused =
        own.stalled >= 2 * kTimeout || (has_timed_out && !process.command->is_recipe);
    const TimePoint since = process.command->since;
    if (peak_of(process) >= room && !is_excused) {
      waits_[process.pid] = {Reason::kWaitsForMemory, peak_of(process)};
      continue;
    }
    room = surplus(room, peak_of(process));
    if (running > std::ceil(home.cpus) && now - since < kLongestLag) {
      waits_[process.pid] = {Reason::kWaitsForCpu};
      continue;
    }
    own.started = since;
    ++running;
  }
}

void WaitingRules::end_stalled_waits(const Home& home) {
  std::vector<Seen*> stopped;
  for (const pid_t pid : waits_ | std::views::keys)
    if (Seen& own = seen_.at(pid); !own.last.command) stopped.push_back(&own);
  if (stopped.empty()) return;
  const auto stalled = std::ranges::max(stopped, {}, &Seen::stalled)->stalled;
  if (stalled >= 2 * kTimeout) {
    for (Seen& own : seen_ | std::views::values)
      if (own.release == Release::kAlone) own.release = Release::kWithAll;
    for (Seen* own : stopped) own->release = Release::kWithAll;
  } else if (!has_released(Release::kAlone) &&
             (stalled >= kTimeout || (home.is_only_node && busy_ == 0))) {
    std::ranges::max(stopped, {}, [](const Seen* own) { return own->last.bytes; })->release =
        Release::kAlone;
  }
  for (const Seen* own : stopped)
    if (own->release != Release::kNone) waits_.erase(own->last.pid);
}

bool WaitingRules::has_released(Release how) const {
  return std::ranges::contains(seen_ | std::views::values, how, &Seen::release);
}

std::uint64_t WaitingRules::largest_sibling(const Process& process) const {
  const auto parent = seen_.find(process.parent);
  return parent != seen_.end() ? parent->second.largest_child : 0;
}

}  // namespace drover
