#include "migrate/migrated/jobs/reason_tally.h"

#include <algorithm>

namespace drover {

void ReasonTally::add(const Why& why, const std::string& command, double cpu_s) {
  constexpr std::size_t kMostCommands = 16, kMostWordings = 16;
  if (why.empty() || cpu_s <= 0) return;
  Sum& sum = sums_[why.reason];
  std::string key = why.words;
  std::erase_if(key, [](char letter) { return letter >= '0' && letter <= '9'; });
  if (sum.wordings.size() < kMostWordings || sum.wordings.contains(key)) {
    Wording& wording = sum.wordings[key];
    wording.latest = why.words;
    wording.cpu_s += cpu_s;
  }
  sum.cpu_s += cpu_s;
  sum.added_s += cpu_s;
  if (sum.commands.size() < kMostCommands || sum.commands.contains(command))
    sum.commands[command] += cpu_s;
}

double ReasonTally::cpu_s(Reason reason) const {
  const auto found = sums_.find(reason);
  return found == sums_.end() ? 0 : found->second.cpu_s;
}

std::vector<local::JobReport::Stay> ReasonTally::sorted() const {
  std::vector<local::JobReport::Stay> all;
  for (const auto& [reason, sum] : sums_) {
    if (sum.cpu_s <= 0) continue;
    local::JobReport::Stay& one = all.emplace_back();
    one.set_code(std::string(reason_name(reason)));
    const auto largest = std::ranges::max_element(
        sum.wordings, {}, [](const auto& wording) { return wording.second.cpu_s; });
    if (largest != sum.wordings.end()) one.set_why(largest->second.latest);
    one.set_cpu_ns(static_cast<std::uint64_t>(sum.cpu_s * 1e9));
    for (const auto& [command, cpu_s] : sum.commands)
      if (cpu_s > sum.added_s / 2) one.set_command(command);
  }
  std::ranges::sort(all, std::greater(), &local::JobReport::Stay::cpu_ns);
  return all;
}

}  // namespace drover
