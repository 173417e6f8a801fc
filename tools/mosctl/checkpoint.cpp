// mosctl checkpoint: takes a checkpoint of one job, or of all.
#include <fmt/format.h>

#include <cstdio>
#include <deque>
#include <functional>
#include <future>
#include <set>

#include "common/text.h"
#include "tools/mosctl/commands.h"
#include "tools/table.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

/// Fewer than migrated allows one user.
constexpr std::size_t kAskedAtOnce = 200;

Status checkpoint_one(const Options& options, int pid) {
  local::Request request;
  request.mutable_checkpoint_job()->set_pid(pid);
  request.mutable_checkpoint_job()->set_stop(options.yes("stop"));
  const auto reply = ask(options, kMigrated, request, kForever);
  if (!reply) return reply.error().within(std::to_string(pid));
  const local::Checkpointed& taken = reply->checkpointed();
  const double freeze_s = static_cast<double>(taken.freeze_ns()) / 1e9;
  const std::string directory = printable(taken.directory());
  if (options.yes("json"))
    print_json({{"pid", pid},
                {"directory", taken.directory()},
                {"bytes", taken.bytes()},
                {"freeze_s", freeze_s},
                {"duration_s", static_cast<double>(taken.duration_ns()) / 1e9},
                {"warning", taken.warning()},
                {"stopped", options.yes("stop")}});
  else if (options.yes("stop"))
    fmt::print("{}: stopped at a checkpoint of {}; to restart it: mosrun -R {}\n", pid,
               size(taken.bytes()), directory);
  else
    fmt::print("{}: checkpoint of {} in {}, paused {:.2f} s\n", pid, size(taken.bytes()), directory,
               freeze_s);
  if (!taken.warning().empty() && !options.yes("json"))
    fmt::print(stderr, "mosctl: {}: checkpoint taken, but {}\n", pid, printable(taken.warning()));
  return {};
}

/// One that fails or hangs does not keep the others from theirs.
Status checkpoint_all(const Options& options) {
  local::Request request;
  request.mutable_list_jobs();
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir")));
  DROVER_TRY(const auto replies, client.ask(request));
  std::set<int> pids;
  for (const local::Reply& reply : replies)
    for (const local::Job& job : reply.jobs().jobs())
      if (job.checkpoint_pid() == job.pid()) pids.insert(job.pid());
  Status last;
  std::deque<std::future<Status>> asked;
  for (auto next = pids.begin(); next != pids.end() || !asked.empty(); asked.pop_front()) {
    for (; next != pids.end() && asked.size() < kAskedAtOnce; ++next)
      asked.push_back(std::async(std::launch::async, checkpoint_one, std::cref(options), *next));
    const Status taken = asked.front().get();
    if (taken || taken.error().kind == ErrorKind::kProcessGone) continue;
    if (!last) print_error("mosctl", last.error());
    last = taken;
  }
  return last;
}

}  // namespace

Status checkpoint(const Options& options) {
  if (options.operands()[1] == "all") return checkpoint_all(options);
  DROVER_TRY(const int pid, parse_pid(options.operands()[1]));
  return checkpoint_one(options, pid);
}

}  // namespace drover::mosctl
