#include "migrate/process_tree.h"

#include <set>

#include "common/kernel_file.h"

namespace drover {

std::vector<pid_t> children_of(pid_t pid, const std::string& root) {
  std::vector<pid_t> children;
  const std::string tasks = root + "/" + std::to_string(pid) + "/task";
  const auto threads = numbered_entries(tasks);
  if (!threads) return children;
  for (const pid_t thread : *threads)
    for (const pid_t child : read_kernel_pids(tasks + "/" + std::to_string(thread) + "/children"))
      children.push_back(child);
  return children;
}

std::vector<ProcessGlance> glance_at_trees(std::vector<pid_t> pids, const std::string& root) {
  std::vector<ProcessGlance> found;
  std::set<pid_t> known(pids.begin(), pids.end());
  for (std::size_t i = 0; i < pids.size(); ++i) {
    const pid_t pid = pids[i];
    const auto glance = glance_at_process(pid, root);
    if (!glance) continue;
    found.push_back(*glance);
    for (const pid_t child : children_of(pid, root))
      if (known.insert(child).second) pids.push_back(child);
  }
  return found;
}

bool descends_from(pid_t pid, pid_t ancestor) {
  constexpr int kMostGenerations = 4096;  // parents that are read while they change may form a loop
  for (int i = 0; i < kMostGenerations && pid > 0 && pid != ancestor; ++i) {
    const auto glance = glance_at_process(pid);
    pid = glance ? glance->parent : 0;
  }
  return pid == ancestor;
}

}  // namespace drover
