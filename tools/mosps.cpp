// mosps: the jobs that started on this node, the guests that it hosts, and in words why a
// process cannot move.
#include <fmt/format.h>

#include <cstdio>
#include <string>
#include <vector>

#include "common/config.h"
#include "common/local/client.h"
#include "migrate/image/capture.h"
#include "migrate/image/shared_memory.h"
#include "remote-syscall/table/syscall_table.h"
#include "tools/explanation.h"
#include "tools/table.h"

namespace drover {
namespace {

Json to_json(const local::Job& job) {
  Json calls = Json::object();
  for (const local::CallCount& call : job.calls())
    calls[std::string(syscall_name(call.number()))] = {{"served", call.served()},
                                                       {"forced_home", call.forced_home()}};
  return {{"job", job.job()},
          {"pid", job.pid()},
          {"root_job", job.root_job()},
          {"root_pid", job.root_pid()},
          {"uid", job.uid()},
          {"user", user_name(job.uid())},
          {"home", job.home()},
          {"where", job.where()},
          {"state", job.state()},
          {"moves", job.moves()},
          {"failed_moves", job.failed_moves()},
          {"epoch", job.epoch()},
          {"cpu_home_s", job.cpu_home_ns() / 1e9},
          {"cpu_away_s", job.cpu_away_ns() / 1e9},
          {"away_s", job.away_ns() / 1e9},
          {"calls_per_second", job.calls_per_second()},
          {"rss_bytes", job.rss_bytes()},
          {"command", job.command()},
          {"never_automatic", job.never_automatic()},
          {"last_refusal", job.last_refusal()},
          {"going_back", job.going_back()},
          {"wait_status", job.wait_status()},
          {"keep_memory", job.keep_memory()},
          {"kept", job.kept()},
          {"kept_why_not", job.kept_why_not()},
          {"calls", calls}};
}

Json to_json(const local::Guest& guest) {
  return {{"job", guest.job()},
          {"pid", guest.pid()},
          {"home", guest.home()},
          {"uid", guest.uid()},
          {"state", guest.state()},
          {"epoch", guest.epoch()},
          {"cpu_s", guest.cpu_ns() / 1e9},
          {"rss_bytes", guest.rss_bytes()},
          {"supervisor", guest.supervisor()}};
}

Result<std::vector<local::Job>> ask_jobs(LocalClient& client, const local::Request& request) {
  DROVER_TRY(const auto replies, client.ask(request));
  std::vector<local::Job> jobs;
  for (const local::Reply& reply : replies)
    jobs.insert(jobs.end(), reply.jobs().jobs().begin(), reply.jobs().jobs().end());
  return jobs;
}

Status show_jobs(LocalClient& client, const Options& options) {
  local::Request request;
  request.mutable_list_jobs()->set_ended(options.yes("ended"));
  DROVER_TRY(const auto jobs, ask_jobs(client, request));
  if (options.yes("json")) {
    Json list = Json::array();
    for (const local::Job& job : jobs) list.push_back(to_json(job));
    print_json(list);
    return {};
  }
  std::vector<Row> rows = {{"PID", "USER", "HOME", "WHERE", "STATE", "NMIGS", "CPU-HOME",
                            "CPU-AWAY", "CALLS/S", "RSS", "COMMAND"}};
  for (const local::Job& job : jobs)
    rows.push_back({std::to_string(job.pid()), user_name(job.uid()), job.home(), job.where(),
                    job.state(), std::to_string(job.moves()), seconds(job.cpu_home_ns()),
                    seconds(job.cpu_away_ns()), fmt::format("{:.0f}", job.calls_per_second()),
                    size(job.rss_bytes()), printable(job.command())});
  print_table(rows, 4);
  return {};
}

Status show_guests(LocalClient& client, const Options& options) {
  local::Request request;
  request.mutable_list_guests();
  DROVER_TRY(const auto replies, client.ask(request));
  Json list = Json::array();
  std::vector<Row> rows = {{"PID", "USER", "HOME", "STATE", "CPU", "RSS", "JOB"}};
  for (const local::Reply& reply : replies)
    for (const local::Guest& guest : reply.guests().guests()) {
      list.push_back(to_json(guest));
      rows.push_back({std::to_string(guest.pid()), fmt::format("{}@{}", guest.uid(), guest.home()),
                      guest.home(), guest.state(), seconds(guest.cpu_ns()), size(guest.rss_bytes()),
                      guest.job()});
    }
  if (options.yes("json"))
    print_json(list);
  else
    print_table(rows, 3);
  return {};
}

Status show_queue(LocalClient& client, const Options& options) {
  local::Request request;
  request.mutable_list_queue();
  DROVER_TRY(const auto replies, client.ask(request));
  Json list = Json::array();
  std::vector<Row> rows = {{"POSITION", "PID", "USER", "WAITED", "COMMAND"}};
  for (const local::Reply& reply : replies)
    for (const local::Queued& entry : reply.queue().entries()) {
      list.push_back({{"position", entry.position()},
                      {"pid", entry.pid()},
                      {"uid", entry.uid()},
                      {"user", user_name(entry.uid())},
                      {"waited_s", entry.waited_ms() / 1e3},
                      {"command", entry.command()}});
      rows.push_back({std::to_string(entry.position()), std::to_string(entry.pid()),
                      user_name(entry.uid()), std::to_string(entry.waited_ms() / 1000),
                      printable(entry.command())});
    }
  if (options.yes("json"))
    print_json(list);
  else
    print_table(rows, 0);
  return {};
}

/// What the deputy will say of its memory when it is to leave home. migrated does not look at that:
/// it takes longer the more there is, and only its owner has to wait for it here.
void add_objections_of_memory(local::Job& job) {
  if (job.where() != job.home() || !job.reasons().empty()) return;
  auto areas = read_memory_areas(job.pid());
  if (!areas) return;  // it has just ended
  Status can = check_areas_can_move(*areas);
  if (can) can = OthersWithMemory(job.pid()).mark(*areas);
  // Processes of other users can hardly have it.
  if (!can && can.error().code != EACCES) job.add_reasons(can.error().message());
}

Status show_why(LocalClient& client, const Options& options) {
  local::Request request;
  const int pid = static_cast<int>(options.number("why"));
  request.mutable_job_details()->set_pid(pid);
  auto found = ask_jobs(client, request);
  if (!found) return found.error().within(std::to_string(pid));
  local::Job& job = found->at(0);
  add_objections_of_memory(job);
  // Without loadd nothing moves by itself, and mosctl status says that.
  const auto place = explain_job(options.text("run-dir"), pid);
  const std::string verdict = place ? place->verdict() : "";
  if (options.yes("json")) {
    Json json = to_json(job);
    json["reasons"] = std::vector<std::string>(job.reasons().begin(), job.reasons().end());
    json["can_move"] = job.reasons().empty();
    json["verdict"] = verdict;
    print_json(json);
    return {};
  }
  std::printf("%d: %s on %s, %s\n", pid, printable(job.command()).c_str(), job.where().c_str(),
              job.state().c_str());
  if (job.reasons().empty()) std::printf("%d: can move\n", pid);
  for (const std::string& reason : job.reasons())
    std::printf("%d: cannot move: %s\n", pid, reason.c_str());
  if (!job.going_back().empty())
    std::printf("%d: %s\n", pid, printable(job.going_back()).c_str());
  else if (job.reasons().empty() && !verdict.empty())
    std::printf("%d: %s\n", pid, printable(verdict).c_str());
  if (job.kept())
    std::printf("%d: if %s is lost it goes on at home from where it left\n", pid,
                job.where().c_str());
  if (!job.kept_why_not().empty())
    std::printf("%d: if %s is lost it ends: %s\n", pid, job.where().c_str(),
                printable(job.kept_why_not()).c_str());
  if (!job.last_refusal().empty())
    std::printf("%d: last refusal: %s\n", pid, printable(job.last_refusal()).c_str());
  return {};
}

int run(int argc, char** argv) {
  Options options("mosps", "[options]", "Lists the jobs of this node, its guests, or its queue.");
  options.add({"json", 0, OptionKind::kSwitch, "", "", "print JSON"})
      .add({"why", 0, OptionKind::kNumber, "PID", "", "say whether PID can move, and why not", 1,
            1U << 22})
      .add({"guests", 'g', OptionKind::kSwitch, "", "", "list the guests that run here"})
      .add({"queue", 'q', OptionKind::kSwitch, "", "", "list who waits for room (mosrun -q)"})
      .add({"ended", 0, OptionKind::kSwitch, "", "", "list the jobs that ended lately"})
      .use("run-dir")
      .operands(0, 0);
  options.parse_or_exit(argc, argv);
  if (options.given("why") + options.yes("guests") + options.yes("queue") + options.yes("ended") >
      1) {
    std::fprintf(stderr, "mosps: --why, --guests, --queue and --ended: only one of them\n");
    return 2;
  }

  const auto show = options.given("why")    ? show_why
                    : options.yes("guests") ? show_guests
                    : options.yes("queue")  ? show_queue
                                            : show_jobs;
  auto client =
      LocalClient::connect(options.text("run-dir"), show == show_queue ? kLoadd : kMigrated);
  Status shown = client ? show(*client, options) : Status(client.error());
  if (shown) shown = flush_output();
  if (shown) return 0;
  std::fprintf(stderr, "mosps: %s\n", shown.error().message().c_str());
  return 1;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) { return drover::run(argc, argv); }
