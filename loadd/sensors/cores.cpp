#include "loadd/sensors/cores.h"

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>

namespace drover {
namespace {

constexpr int kMostCpuNumber = 8191;  // NR_CPUS of the largest kernels

/// What a core gains by a second thread. It is 10 to 40 %, by the program.
constexpr double kSecondThread = 0.25;
/// The favoured cores of one kind are up to a tenth faster than the others.
constexpr double kSlowFrequency = 0.8;

std::string file_of_cpu(const KernelFiles& files, int cpu, const char* name) {
  return files.read_short("/sys/devices/system/cpu/cpu" + std::to_string(cpu) + "/" + name);
}

}  // namespace

std::vector<int> cpus_in_list(std::string_view list) {
  std::vector<int> cpus;
  while (const auto first = number_in<int>(list)) {
    const std::string_view range = list.substr(0, list.find(','));
    const auto dash = range.find('-');
    const auto last =
        dash == std::string_view::npos ? first : number_in<int>(range.substr(dash + 1));
    for (int cpu = std::max(*first, 0); cpu <= std::min(last.value_or(-1), kMostCpuNumber); ++cpu)
      cpus.push_back(cpu);
    list.remove_prefix(std::min(range.size() + 1, list.size()));
  }
  return cpus;
}

CoreKinds CoreKinds::find(const KernelFiles& files, const std::vector<int>& cpus) {
  struct Thread {
    int cpu;
    int core;
    std::uint64_t frequency;  // 0: not known
  };
  std::vector<Thread> threads;
  std::uint64_t highest = 0;
  for (const int cpu : cpus) {
    const auto core = number_in<int>(file_of_cpu(files, cpu, "topology/thread_siblings_list"));
    if (!core) continue;  // it is offline
    const auto frequency = number_in(file_of_cpu(files, cpu, "cpufreq/cpuinfo_max_freq"));
    threads.push_back({cpu, *core, frequency.value_or(0)});
    highest = std::max(highest, threads.back().frequency);
  }
  const std::vector<int> atoms = cpus_in_list(files.read_short("/sys/devices/cpu_atom/cpus"));
  CoreKinds kinds;
  std::set<int> seen;
  for (const Thread& thread : threads) {
    const bool is_slow =
        std::ranges::find(atoms, thread.cpu) != atoms.end() ||
        (thread.frequency > 0 &&
         static_cast<double>(thread.frequency) < kSlowFrequency * static_cast<double>(highest));
    Cores& kind = is_slow ? kinds.slow : kinds.fast;
    if (kind.threads++ == 0) kind.first_cpu = thread.cpu;
    if (seen.insert(thread.core).second) ++kind.count;
  }
  return kinds.fast.count > 0 ? kinds : CoreKinds{kinds.slow, {}};
}

double CoreKinds::worth_of_rest(double slow_speed) const {
  const int rest = fast.threads - fast.count + slow.threads;
  if (rest == 0) return 0;
  const double of_slow = slow_speed * (slow.count + kSecondThread * (slow.threads - slow.count));
  return (kSecondThread * (fast.threads - fast.count) + of_slow) / rest;
}

}  // namespace drover
