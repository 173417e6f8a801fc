#include "migrate/migrated/jobs/home_stays.h"

#include <algorithm>
#include <cctype>

namespace drover {

void HomeStays::add(const std::string& why, const std::string& command, std::uint64_t cpu_ns) {
  constexpr std::size_t kMostReasons = 64, kMostCommands = 16;
  if (why.empty() || cpu_ns == 0) return;
  std::string kind = why.substr(0, why.find_first_of(":("));
  std::erase_if(kind, [](unsigned char c) { return std::isdigit(c) != 0; });
  if (reasons_.size() == kMostReasons && !reasons_.contains(kind)) return;
  Reason& reason = reasons_[kind];
  reason.why = why;
  reason.cpu_ns += cpu_ns;
  if (reason.commands.size() < kMostCommands || reason.commands.contains(command))
    reason.commands[command] += cpu_ns;
}

std::vector<local::JobReport::Stay> HomeStays::largest(std::uint64_t home_ns) const {
  constexpr std::uint64_t kNegligibleOneIn = 20, kNegligibleNs = 100'000'000;
  constexpr std::size_t kMostReported = 5;
  std::vector<local::JobReport::Stay> stays;
  for (const auto& [kind, reason] : reasons_) {
    const std::uint64_t cpu_ns = std::min(reason.cpu_ns, home_ns);
    if (cpu_ns < std::max(home_ns / kNegligibleOneIn, kNegligibleNs)) continue;
    local::JobReport::Stay& stay = stays.emplace_back();
    stay.set_why(reason.why);
    stay.set_cpu_ns(cpu_ns);
    for (const auto& [command, ns] : reason.commands)
      if (ns > reason.cpu_ns / 2) stay.set_command(command);
  }
  std::ranges::sort(stays, std::greater(), &local::JobReport::Stay::cpu_ns);
  stays.resize(std::min(stays.size(), kMostReported));
  return stays;
}

}  // namespace drover
