#include "migrate/process_tree.h"

#include <charconv>
#include <set>

#include "common/durable_file.h"

namespace drover {
namespace {

constexpr std::size_t kLongestStat = 4096;
constexpr std::size_t kLongestList = 1 << 20;

}  // namespace

std::vector<pid_t> children_of(pid_t pid, const std::string& root) {
  std::vector<pid_t> children;
  const std::string tasks = root + "/" + std::to_string(pid) + "/task";
  const auto threads = list_processes(tasks);
  if (!threads) return children;
  for (const pid_t thread : *threads) {
    const auto list =
        read_small_file(tasks + "/" + std::to_string(thread) + "/children", kLongestList);
    if (!list) continue;
    const char* at = list->data();
    const char* const end = at + list->size();
    for (pid_t child = 0; at < end; ++at) {  // a blank follows each
      const auto [stop, code] = std::from_chars(at, end, child);
      if (code != std::errc()) break;
      children.push_back(child);
      at = stop;
    }
  }
  return children;
}

std::vector<ProcessGlance> glance_at_trees(std::vector<pid_t> pids, const std::string& root) {
  std::vector<ProcessGlance> found;
  std::set<pid_t> known(pids.begin(), pids.end());
  for (std::size_t i = 0; i < pids.size(); ++i) {
    const pid_t pid = pids[i];
    const auto stat = read_small_file(root + "/" + std::to_string(pid) + "/stat", kLongestStat);
    ProcessStatus process;
    if (!stat || !parse_process_stat(*stat, process)) continue;
    found.push_back({pid, process.parent, process.start_ticks, process.cpu_ns});
    for (const pid_t child : children_of(pid, root))
      if (known.insert(child).second) pids.push_back(child);
  }
  return found;
}

bool descends_from(pid_t pid, pid_t ancestor) {
  constexpr int kMostGenerations = 4096;  // parents that are read while they change may form a loop
  for (int i = 0; i < kMostGenerations && pid > 0 && pid != ancestor; ++i) {
    const auto stat = read_small_file("/proc/" + std::to_string(pid) + "/stat", kLongestStat);
    ProcessStatus process;
    pid = stat && parse_process_stat(*stat, process) ? process.parent : 0;
  }
  return pid == ancestor;
}

}  // namespace drover
