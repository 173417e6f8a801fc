#include "migrate/migrated/node/cluster_cpus.h"

#include <algorithm>
#include <sstream>
#include <utility>

#include "common/base64.h"
#include "common/durable_file.h"

namespace drover {

ClusterCpus::ClusterCpus(const CpuProfile& own, std::string path)
    : own_(own), path_(std::move(path)) {
  constexpr std::size_t kLongestLine = 128;
  const auto text = read_small_file(path_, kMaxMembers * kLongestLine);
  std::istringstream lines(text ? *text : "");
  for (std::string line; std::getline(lines, line);) {
    std::string node;
    std::string encoded;
    std::istringstream(line) >> node >> encoded;
    const auto bytes = base64_decode(encoded);
    if (bytes && CpuProfile::decode(*bytes).known()) nodes_[node] = CpuProfile::decode(*bytes);
  }
}

Status ClusterCpus::note(const std::map<std::string, CpuProfile>& news, const Membership& members) {
  const auto before = nodes_;
  for (const auto& [node, cpu] : news)
    if (cpu.known()) nodes_[node] = cpu;
  std::erase_if(nodes_, [&](const auto& entry) { return members.active(entry.first) == nullptr; });
  if (nodes_ == before && is_saved_) return {};
  Status saved = save();
  is_saved_ = saved.ok();
  return saved;
}

Status ClusterCpus::save() const {
  std::string text;
  for (const auto& [node, cpu] : nodes_) text += node + " " + base64_encode(cpu.encode()) + "\n";
  return write_durably(path_, text, 0644);
}

Result<JobCpu> ClusterCpus::for_job(const std::string& wanted, const Membership& members,
                                    const std::vector<std::string>& zones) const {
  if (wanted == kNativeCpu) return JobCpu{cpu_level_of(own_.features), {}};
  std::optional<CpuLevel> level;
  if (!wanted.empty()) {
    DROVER_TRY(level, cpu_level_named(wanted));
  }
  std::vector<CpuProfile> others;
  for (const auto& [node, cpu] : nodes_) {
    if (cpu == own_ || std::ranges::find(others, cpu) != others.end()) continue;
    const Member* const member = members.active(node);
    if (member != nullptr && std::ranges::find(zones, member->zone) != zones.end())
      others.push_back(cpu);
  }
  return common_job_cpu(own_, others, level);
}

void ClusterCpus::note_fault(const Program& program, const std::string& node, TimePoint now) {
  const auto found = nodes_.find(node);
  const CpuFeatures lacked =
      found == nodes_.end() ? CpuFeatures() : lacked_features(own_, found->second);
  if (lacked.empty()) return;
  std::erase_if(faults_, [&](const auto& entry) { return now - entry.second.last > kKeptAway; });
  if (faults_.size() >= kMostPrograms && !faults_.contains(program))
    faults_.erase(
        std::ranges::min_element(faults_, {}, [](const auto& entry) { return entry.second.last; }));
  Faults& faults = faults_[program];
  faults.last = now;
  if (std::ranges::find(faults.lacked, lacked) == faults.lacked.end())
    faults.lacked.push_back(lacked);
}

std::vector<std::string> ClusterCpus::unfit_nodes(const Program& program, TimePoint now) const {
  std::vector<std::string> unfit;
  const auto faults = faults_.find(program);
  if (faults == faults_.end() || now - faults->second.last > kKeptAway) return unfit;
  for (const auto& [node, cpu] : nodes_) {
    const CpuFeatures lacks = lacked_features(own_, cpu);
    if (std::ranges::any_of(faults->second.lacked,
                            [&](const CpuFeatures& lacked) { return lacks.contains(lacked); }))
      unfit.push_back(node);
  }
  return unfit;
}

}  // namespace drover
