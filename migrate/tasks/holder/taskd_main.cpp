// taskd: catches and holds the processes of this node that become tasks. It is root, and reads
// nothing that comes from another node. Started by migrated with its socket as descriptor 3; not by
// people.
#include <poll.h>

#include <csignal>
#include <iostream>

#include "common/daemon_priority.h"
#include "common/local/client.h"
#include "common/log.h"
#include "common/version.h"
#include "migrate/tasks/holder/exec_catcher.h"

namespace drover::tasks {
namespace {

using Clock = std::chrono::steady_clock;

constexpr std::chrono::milliseconds kTendPeriod{1000};
/// For loadd: a new job waits meanwhile.
constexpr std::chrono::milliseconds kLoaddPatience{300};

/// False if loadd does not say: then no node is known, unless it is only slow.
bool update_nodes(Holding& holding, const std::string& run_dir) {
  local::Request request;
  request.mutable_list_nodes();
  std::vector<local::Node> nodes;
  if (auto loadd = LocalClient::connect(run_dir, kLoadd)) {
    const auto replies = loadd->ask(request, kLoaddPatience);
    if (!replies) return false;
    for (const local::Reply& reply : *replies)
      nodes.insert(nodes.end(), reply.nodes().nodes().begin(), reply.nodes().nodes().end());
  }
  const std::lock_guard lock(holding.mutex);
  holding.placement.update(nodes);
  return !nodes.empty();
}

void recall(Holding& holding, const control::Recall& order) {
  if (order.pid() == 0) holding.agents.close_links(order.node());
  const std::lock_guard lock(holding.mutex);
  for (auto& [pid, why] : holding.held)
    if (order.pid() != 0 ? pid == order.pid() : order.node().empty()) why = order.why();
}

void pass_channel(Holding& holding, const control::Channel& channel,
                  const std::vector<OwnedFd>& fds) {
  const std::lock_guard lock(holding.mutex);
  const auto request = holding.requests.extract(channel.request());
  const auto agent = request ? request.mapped().lock() : nullptr;
  if (!agent) return;
  wire::ToAgent message;
  fds.empty() ? message.set_channel_error(channel.error()) : message.set_channel_key(channel.key());
  message.set_lender(channel.lender());
  const int socket = fds.empty() ? -1 : fds[0].get();
  static_cast<void>(
      agent->send(encode_message(message), {&socket, fds.empty() ? 0U : 1U}, kNoWait));
}

Status serve(LocalSocket migrated, const std::string& run_dir, const std::string& state_dir) {
  DROVER_TRY(auto events, ProcessEvents::open());
  Holding holding(std::move(migrated), state_dir);
  ExecCatcher catcher(holding, std::move(events));
  bool knows_nodes = false;
  for (auto tended = Clock::now();;) {
    if (Clock::now() - tended >= kTendPeriod) {
      holding.agents.tend();
      knows_nodes = catcher.tend() && update_nodes(holding, run_dir);
      tended = Clock::now();
    }
    if (pollfd wait{holding.migrated.fd(), POLLIN, 0}; ::poll(&wait, 1, kTendPeriod.count()) <= 0)
      continue;
    std::vector<OwnedFd> fds;
    const auto order = receive_local<control::Order>(holding.migrated, &fds);
    if (!order) return {};
    if (order->has_recall()) recall(holding, order->recall());
    if (order->has_channel()) pass_channel(holding, order->channel(), fds);
    if (!order->has_add_job()) continue;
    if (!std::exchange(knows_nodes, true)) update_nodes(holding, run_dir);
    catcher.add_job(order->add_job());
    control::Event answer;
    answer.set_job_added(order->add_job().pid());
    send_local(holding.migrated, answer);
  }
}

}  // namespace
}  // namespace drover::tasks

int main(int argc, char** argv) {
  using namespace drover;
  if (answer_version("taskd", argc, argv)) return 0;
  if (argc != 2 && argc != 3) {
    std::cerr << "taskd: internal program, started by migrated as: taskd RUN-DIR [STATE-DIR]\n";
    return 2;
  }
  log_init("taskd", LogLevel::kInfo);
  // It ends with migrated, and not in the middle of a commit.
  for (const int signal : {SIGPIPE, SIGTERM, SIGINT, SIGHUP}) ::signal(signal, SIG_IGN);
  take_daemon_priority();
  tasks::allow_many_descriptors();
  constexpr int kMigratedSocket = 3;
  const Status served =
      tasks::serve(LocalSocket(OwnedFd(kMigratedSocket)), argv[1], argc == 3 ? argv[2] : "");
  if (!served) log_warn("no tasks: {}", served.error().message());
  return served ? 0 : 1;
}
