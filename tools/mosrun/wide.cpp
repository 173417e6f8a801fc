#include "tools/mosrun/wide.h"

#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "common/local/usable_cpus.h"
#include "tools/mosrun/files.h"
#include "tools/wide/wide.h"

namespace drover::mosrun {

long count_workers(const JobRequest& job, const std::vector<local::Node>& nodes) {
  constexpr long kMostWorkers = 65536;
  long workers = 0;
  for (const local::Node& node : nodes) {
    const bool is_allowed = node.self() || job.only_nodes.empty() ||
                            std::ranges::count(job.only_nodes, node.node()) > 0;
    if (!is_allowed) continue;
    const auto fitting = job.memory_bytes == 0
                             ? kMostWorkers
                             : static_cast<long>(node.free_bytes() / job.memory_bytes);
    workers += std::min(usable_cpus(node) / std::max<long>(job.cpus, 1), fitting);
  }
  return std::clamp(workers, 1L, kMostWorkers);
}

Status widen(const JobRequest& job, std::optional<long> count, const std::string& programs,
             bool is_shell) {
  const std::string directory = std::filesystem::path(own_program()).replace_filename("wide");
  if (::access((directory + "/start.so").c_str(), R_OK) != 0)
    return errno_error(directory + "/start.so");
  if (directory.find_first_of(" :$\"\\") != std::string::npos)
    return refusal(directory + ": a library cannot be preloaded from this path");
  const auto nodes = count ? std::vector<local::Node>() : known_nodes(job);
  if (!count && nodes.empty()) {
    say("loadd does not answer; programs count the CPUs of this machine");
    return {};
  }
  cpu_set_t own;
  if (::sched_getaffinity(0, sizeof own, &own) != 0) return errno_error("sched_getaffinity");

  // The user's own libraries come first, as they may insist.
  remove_preloaded(directory.c_str(), ".so");
  const char* const others = std::getenv("LD_PRELOAD");
  std::string preloaded = others != nullptr ? others : "";
  if (!preloaded.empty() && preloaded.back() != ':') preloaded += ':';
  ::setenv("LD_PRELOAD", (preloaded + directory + "/$PLATFORM/before-libasan.so").c_str(), 1);
  ::setenv(WIDE_COUNT, std::to_string(count ? *count : count_workers(job, nodes)).c_str(), 1);
  ::setenv(WIDE_HOME_COUNT, std::to_string(CPU_COUNT(&own)).c_str(), 1);
  ::setenv(WIDE_DIRECTORY, directory.c_str(), 1);
  ::unsetenv(WIDE_SHELL);
  if (is_shell && !count && job.only_nodes.empty() && job.memory_bytes == 0 && job.cpus == 0)
    ::setenv(WIDE_SHELL, ("0" + job.run_dir + kUsableCpusFile).c_str(), 1);
  if (!programs.empty()) ::setenv(WIDE_PROGRAMS, programs.c_str(), 1);
  return {};
}

void narrow() { ::unsetenv(WIDE_COUNT); }

bool is_wide() { return count_in(WIDE_COUNT) > 0; }

}  // namespace drover::mosrun
