// mosnproc: how many CPUs the caller's jobs can use, on all nodes together.
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <vector>

#include "common/config.h"
#include "common/crash_report.h"
#include "common/local/client.h"
#include "common/local/usable_cpus.h"

namespace drover {
namespace {

Result<long> cluster_cpus(const Options& options) {
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir"), kLoadd));
  local::Request request;
  request.mutable_list_nodes();
  DROVER_TRY(const std::vector<local::Reply> replies, client.ask(request));
  const bool stays = ::geteuid() == 0 && !options.yes("allow-root-jobs");
  long cpus = 0;
  for (const local::Reply& reply : replies)
    for (const local::Node& node : reply.nodes().nodes())
      if (node.self() || !stays) cpus += usable_cpus(node);
  return std::max(cpus, 1L);
}

long own_cpus() {
  cpu_set_t allowed;
  return ::sched_getaffinity(0, sizeof allowed, &allowed) == 0 ? CPU_COUNT(&allowed)
                                                               : ::sysconf(_SC_NPROCESSORS_ONLN);
}

int run(int argc, char** argv) {
  Options options("mosnproc", "[options]",
                  "Print the number of CPUs available to your jobs on all nodes.");
  options.use("run-dir").use("allow-root-jobs").operands(0, 0);
  options.parse_or_exit(argc, argv);
  const auto cpus = cluster_cpus(options);
  if (!cpus)
    std::fprintf(stderr, "mosnproc: %s; counting this machine only\n",
                 cpus.error().message().c_str());
  // Always a number: `make -j` without one starts everything at once.
  if (std::printf("%ld\n", cpus ? *cpus : own_cpus()) < 0 || std::fflush(stdout) != 0) {
    std::perror("mosnproc: stdout");
    return 1;
  }
  return cpus ? 0 : 1;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}
