// mosctl demo: starts more work than this node has CPUs for, and shows where it goes.
#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <thread>

#include "common/foreign_words.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/own_job.h"
#include "tools/table.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

using Clock = std::chrono::steady_clock;

/// They have a name of their own, or loadd would learn from them that this user's `sh` runs long.
/// They end with their input, so also if mosctl is killed.
constexpr char kWorkers[] = R"(printf mosctl-demo >/proc/self/comm
n=$0; while [ $((n -= 1)) -ge 0 ]; do while :; do :; done & done
echo started; read -r _; kill -KILL 0)";

struct Worker {
  std::string where;
  double cpu_seconds = 0;
  bool is_moving = false;
};
using Workers = std::map<pid_t, Worker>;

/// Enough to crowd this node and to reach each of the others, and not more than they have CPUs.
Result<int> count_workers(const Healths& nodes) {
  constexpr double kMostAway = 64;
  double home = 0, others = 0, open = 0;
  for (const auto& [name, node] : nodes) {
    const double cpus = std::max(1.0, std::floor(node.cpus()));
    if (node.self()) home = cpus;
    if (node.self() || !node.why_not().empty()) continue;
    others += cpus;
    ++open;
  }
  if (nodes.size() < 2) return refusal("this is the only node: add others with mosctl deploy");
  if (open == 0) return refusal("jobs may go to no other node: mosctl status says why");
  return static_cast<int>(home + std::min({others, std::max(home, 2 * open), kMostAway}));
}

Status await_start(const OwnJob& job) {
  std::array<char, 512> buffer{};
  const ssize_t size = ::recv(job.streams().get(), buffer.data(), buffer.size(), 0);
  const std::string said(buffer.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
  if (said == "started\n") return {};
  return unexpected_state("the job has not started: " +
                          plain_words(said.substr(0, said.find('\n'))));
}

Result<Workers> look_at(const Options& options, const OwnJob& job) {
  local::Request request;
  request.mutable_list_jobs()->set_without_adoptable(true);
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir"), kMigrated));
  DROVER_TRY(const std::vector<local::Reply> replies, client.ask(request));
  Workers workers;
  for (const local::Reply& reply : replies)
    for (const local::Job& one : reply.jobs().jobs())
      if (one.root_pid() == job.pid() && one.pid() != job.pid())
        workers[one.pid()] = {one.where(),
                              static_cast<double>(one.cpu_home_ns() + one.cpu_away_ns()) / 1e9,
                              one.state() != "home" && one.state() != "away"};
  return workers;
}

/// Prints each move. Returns when some have moved and then none for a moment, or when time is up.
Result<Workers> follow_moves(const Options& options, const OwnJob& job, const std::string& home) {
  constexpr std::chrono::milliseconds kBetweenLooks{200}, kQuiet{1500}, kPatience{15'000};
  const auto began = Clock::now();
  std::optional<Clock::time_point> moved;
  for (Workers before;; std::this_thread::sleep_for(kBetweenLooks)) {
    DROVER_TRY(Workers workers, look_at(options, job));
    const auto now = Clock::now();
    for (const auto& [pid, worker] : workers) {
      const bool has_moved = worker.where != (before.contains(pid) ? before[pid].where : home);
      if (has_moved || worker.is_moving) moved = now;
      if (has_moved)
        std::printf("%4.1f s  process %d has moved to %s\n",
                    std::chrono::duration<double>(now - began).count(), pid,
                    printable(worker.where).c_str());
    }
    std::fflush(stdout);
    if ((moved && now - *moved > kQuiet) || now - began > kPatience) return workers;
    before = std::move(workers);
  }
}

Error why_none_has_moved(const Options& options, const Workers& workers) {
  local::Request request;
  request.mutable_explain_job()->set_pid(workers.empty() ? 0 : workers.begin()->first);
  const auto reply = ask(options, kLoadd, request);
  return refusal("no process has moved: " +
                 (reply ? reply->explanation().verdict() : reply.error().message()));
}

void show_gain(const Workers& before, const Workers& after, double seconds) {
  std::map<std::string, std::pair<int, double>> nodes;
  for (const auto& [pid, worker] : after) {
    auto& [count, cpus] = nodes[worker.where];
    ++count;
    if (before.contains(pid)) cpus += (worker.cpu_seconds - before.at(pid).cpu_seconds) / seconds;
  }
  std::vector<Row> rows = {{"NODE", "PROCESSES", "CPUS USED"}};
  for (const auto& [name, node] : nodes)
    rows.push_back({name, std::to_string(node.first), fmt::format("{:.1f}", node.second)});
  std::printf("\n");
  print_table(rows, 0, FirstColumn::kName);
}

}  // namespace

Status demo(const Options& options) {
  // Nodes tell of CPU time once a second, so a shorter measurement would be far off.
  constexpr std::chrono::seconds kMeasured{3};
  DROVER_TRY(const Healths nodes, ask_healths(options));
  DROVER_TRY(const local::NodeStatus own, ask_status(options));
  DROVER_TRY(const int count, count_workers(nodes));
  std::printf("Starting %d busy processes on %s, as one job of mosrun.\n", count,
              own.node().c_str());
  std::fflush(stdout);
  ::signal(SIGCHLD, SIG_DFL);  // so that the job's pid stays its own
  OwnJob job;
  DROVER_CHECK(job.start(options, {"sh", "-c", kWorkers, std::to_string(count)}));
  DROVER_CHECK(await_start(job));
  DROVER_TRY(const Workers spread, follow_moves(options, job, own.node()));
  if (std::ranges::all_of(spread, [&](const auto& one) { return one.second.where == own.node(); }))
    return why_none_has_moved(options, spread);
  const auto began = Clock::now();
  std::this_thread::sleep_for(kMeasured);
  DROVER_TRY(const Workers later, look_at(options, job));
  show_gain(spread, later, std::chrono::duration<double>(Clock::now() - began).count());
  std::printf(
      "\nA job sees the files, process IDs and name of %s wherever it runs, so hostname\n"
      "cannot tell where that is. mosps, mosmon and mosstat --last can.\n",
      own.node().c_str());
  return {};
}

}  // namespace drover::mosctl
