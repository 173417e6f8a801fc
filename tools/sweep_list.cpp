#include "tools/sweep_list.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/local/client.h"

namespace drover {

std::vector<ListedSweep> ask_sweeps(std::span<const local::Job> jobs,
                                    std::span<const local::Queued> queue) {
  constexpr std::chrono::seconds kPatienceForSweep{2};
  std::vector<ListedSweep> sweeps;
  for (const local::Job& job : jobs) {
    if (job.pid() != job.root_pid() || job.command() != "mosrun") continue;
    auto client = LocalClient::connect_to_sweep(job.pid());
    if (!client) continue;
    local::Request request;
    request.mutable_steer_sweep();
    const auto reply = client->ask_one(request, kPatienceForSweep);
    local::Sweep state = reply ? reply->sweep() : local::Sweep();
    if (!reply) state.set_why("the sweep is stopped, or waits for the reader of its output");
    if (const auto next = std::ranges::find(queue, state.queued_pid(), &local::Queued::pid);
        next != queue.end())
      state.set_why(next->why());
    sweeps.push_back({job.pid(), job.uid(), std::move(state)});
  }
  std::ranges::sort(sweeps, {}, &ListedSweep::pid);
  return sweeps;
}

Json sweeps_as_json(std::span<const ListedSweep> sweeps) {
  Json list = Json::array();
  for (const auto& [pid, uid, state] : sweeps)
    list.push_back({{"pid", pid},
                    {"uid", uid},
                    {"user", user_name(uid)},
                    {"file", state.file()},
                    {"waiting", state.has_waiting() ? Json(state.waiting()) : Json()},
                    {"running", state.running()},
                    {"succeeded", state.succeeded()},
                    {"failed", state.failed()},
                    {"left_s", state.has_seconds_left() ? Json(state.seconds_left()) : Json()},
                    {"why", state.why()}});
  return list;
}

std::string sweeps_as_text(std::span<const ListedSweep> sweeps) {
  std::vector<Row> rows = {
      {"SWEEP", "USER", "WAITING", "RUNNING", "SUCCEEDED", "FAILED", "LEFT", "FILE"}};
  std::string reasons;
  for (const auto& [pid, uid, state] : sweeps) {
    const std::uint64_t left = state.seconds_left();
    rows.push_back({std::to_string(pid), user_name(uid),
                    state.has_waiting() ? std::to_string(state.waiting()) : "?",
                    std::to_string(state.running()), std::to_string(state.succeeded()),
                    std::to_string(state.failed()),
                    state.has_seconds_left()
                        ? fmt::format("{}:{:02}:{:02}", left / 3600, left / 60 % 60, left % 60)
                        : "?",
                    state.file()});
    if (!state.why().empty())
      reasons += fmt::format("{}: the next line waits: {}\n", pid, printable(state.why()));
  }
  return format_table(rows, 1) + reasons;
}

}  // namespace drover
