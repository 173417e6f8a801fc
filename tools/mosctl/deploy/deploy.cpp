// mosctl deploy: serves several hosts at once, and says how each has ended.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <atomic>
#include <csignal>
#include <set>
#include <thread>

#include "common/cluster/membership.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/deploy/deployment.h"

namespace drover::mosctl {
namespace {

/// A jump host's sshd begins to drop connections at 10 logins (MaxStartups in sshd_config(5)).
constexpr std::size_t kHostsAtOnce = 8;

Result<std::vector<std::string>> hosts_to_deploy(const Options& options) {
  // The services know only the configuration file.
  for (const char* name : {"config", "address", "node-name", "members", "admin-key", "state-dir",
                           "run-dir", "bind-address", "data-port", "control-port"})
    if (options.on_command_line(name))
      return invalid_input(fmt::format("--{}: cannot be used with deploy", name));
  if (options.yes("remove") && options.yes("open-ports"))
    return invalid_input("--open-ports: cannot be used with --remove");
  std::vector<std::string> hosts;
  std::set<std::string> seen;
  for (const std::string& host : std::span(options.operands()).subspan(1)) {
    DROVER_CHECK(check_ssh_destination(host));
    if (seen.insert(host).second) hosts.push_back(host);
  }
  if (hosts.size() > kMaxMembers) return refusal(fmt::format("more than {} hosts", kMaxMembers));
  return hosts;
}

}  // namespace

Status deploy(const Options& options) {
  DROVER_TRY(const std::vector<std::string> hosts, hosts_to_deploy(options));
  ::signal(SIGCHLD, SIG_DFL);  // so that a child's pid stays its own
  Console console;
  DROVER_TRY(const auto deployment, Deployment::prepare(options, console));
  std::vector<std::string> failed(hosts.size());
  std::atomic<std::size_t> next = 0, finished = 0;
  const auto serve = [&] {
    for (std::size_t i = next++; i < hosts.size(); i = next++) {
      const std::string& host = hosts[i];
      const auto done =
          options.yes("remove") ? deployment->remove(host) : deployment->install(host);
      const std::size_t count = ++finished;
      if (done) {
        console.report(host, fmt::format("{} ({} of {})", *done, count, hosts.size()));
      } else {
        console.report_error(host, done.error());
        failed[i] = host;
      }
    }
  };
  std::vector<std::thread> workers(std::min(kHostsAtOnce, hosts.size()));
  for (std::thread& worker : workers) worker = std::thread(serve);
  for (std::thread& worker : workers) worker.join();
  std::erase(failed, "");
  if (failed.empty()) return {};
  return refusal(fmt::format("deploy failed on {}", fmt::join(failed, " ")));
}

}  // namespace drover::mosctl
