// taskd: catches and holds the processes of this node that become tasks. It is root on an installed
// node, and reads nothing that comes from another node. Started by migrated with its socket as
// descriptor 3; not by people.
#include <poll.h>

#include <csignal>
#include <iostream>

#include "common/crash_report.h"
#include "common/daemon_priority.h"
#include "common/local/client.h"
#include "common/log.h"
#include "common/privileges.h"
#include "common/version.h"
#include "migrate/process_holder.h"
#include "migrate/tasks/holder/exec_catcher.h"
#include "migrate/tasks/holder/exec_follower.h"

namespace drover::tasks {
namespace {

using Clock = std::chrono::steady_clock;

constexpr std::chrono::milliseconds kTendPeriod{1000};
/// For loadd: a new job waits meanwhile.
constexpr std::chrono::milliseconds kLoaddPatience{300};

/// Takes slots from loadd, and hands in what has been learned of programs.
class SlotSupply {
 public:
  SlotSupply(Holding& holding, std::string run_dir)
      : holding_(holding), run_dir_(std::move(run_dir)) {}

  /// False if loadd does not answer. Then no node is known, unless it is only slow.
  bool renew() {
    local::Slots slots;
    if (auto loadd = LocalClient::connect(run_dir_, kLoadd)) {
      const local::Request asked = request();
      const auto replies = loadd->ask(asked, kLoaddPatience);
      if (!replies) {
        const std::lock_guard lock(holding_.processes_mutex);
        holding_.records.put_back(asked.take_slots().learned());
        return false;
      }
      for (const local::Reply& reply : *replies) slots.MergeFrom(reply.slots());
      has_records_ = true;
    }
    const bool has_nodes = slots.has_home();
    const std::lock_guard lock(holding_.mutex), other(holding_.processes_mutex);
    holding_.records.add_missing(slots.records());
    slots.clear_records();
    holding_.slots.update(std::move(slots));
    return has_nodes;
  }

  bool has_news() {
    const std::lock_guard lock(holding_.processes_mutex);
    return holding_.records.has_changed();
  }

 private:
  local::Request request() {
    local::Request request;
    local::TakeSlots& take = *request.mutable_take_slots();
    take.set_wants_records(!has_records_);
    const std::lock_guard lock(holding_.mutex), other(holding_.processes_mutex);
    *take.mutable_learned() = holding_.records.take_changed();
    *take.mutable_tasks() = holding_.slots.link_load().to_message();
    return request;
  }

  Holding& holding_;
  std::string run_dir_;
  bool has_records_ = false;
};

void recall(Holding& holding, const control::Recall& order) {
  if (order.pid() == 0) holding.agents.close_links(order.node());
  const std::lock_guard lock(holding.mutex);
  for (auto& [pid, why] : holding.held)
    if (order.pid() != 0 ? pid == order.pid() : order.node().empty()) why = order.why();
}

void take_turns(Holding& holding, const control::Turns& turns) {
  const std::set<pid_t> starting(std::from_range, turns.start());
  const std::set<pid_t> waiting(std::from_range, turns.wait());
  const std::lock_guard lock(holding.mutex);
  for (WaitingCommand& command : holding.waiting) {
    if (waiting.contains(command.pid)) command.starts_at = Clock::now() + kHolderLease;
    if (!starting.contains(command.pid)) continue;
    command.starts_at = {};
    command.changed.notify_one();
  }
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

Result<std::unique_ptr<ExecSource>> open_source(Holding& holding) {
  std::unique_ptr<ExecSource> source;
  if (is_personal_daemon()) {
    DROVER_TRY(source, ExecFollower::start(holding));
  } else {
    DROVER_TRY(auto events, ProcessEvents::open());
    source = std::make_unique<ExecCatcher>(holding, std::move(events));
  }
  return source;
}

Status serve(LocalSocket migrated, const std::string& run_dir, const std::string& state_dir) {
  Holding holding(std::move(migrated), state_dir);
  DROVER_TRY(const auto source, open_source(holding));
  SlotSupply supply(holding, run_dir);
  bool knows_nodes = false;
  for (auto tended = Clock::now();;) {
    if (Clock::now() - tended >= kTendPeriod) {
      holding.agents.tend();
      knows_nodes = (source->tend() || supply.has_news()) && supply.renew();
      tended = Clock::now();
    }
    if (pollfd wait{holding.migrated.fd(), POLLIN, 0}; ::poll(&wait, 1, kTendPeriod.count()) <= 0)
      continue;
    std::vector<OwnedFd> fds;
    const auto order = receive_local<control::Order>(holding.migrated, &fds);
    if (!order) return {};
    if (order->has_recall()) recall(holding, order->recall());
    if (order->has_turns()) take_turns(holding, order->turns());
    if (order->has_channel()) pass_channel(holding, order->channel(), fds);
    if (order->has_stop_following()) source->stop_following(order->stop_following());
    if (!order->has_add_job()) continue;
    if (!std::exchange(knows_nodes, true)) supply.renew();
    source->add_job(order->add_job());
    control::Event answer;
    answer.set_job_added(order->add_job().pid());
    send_local(holding.migrated, answer);
  }
}

}  // namespace
}  // namespace drover::tasks

int main(int argc, char** argv) {
  drover::report_crashes();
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
