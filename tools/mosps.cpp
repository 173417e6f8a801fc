// mosps: the jobs that started on this node, the guests that it hosts, and in words why a
// process cannot move.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/clock.h"
#include "common/config.h"
#include "common/crash_report.h"
#include "common/foreign_words.h"
#include "common/local/client.h"
#include "common/local/states.h"
#include "common/process/arguments.h"
#include "common/text.h"
#include "migrate/image/memory_objection.h"
#include "remote-syscall/table/syscall_table.h"
#include "tools/explanation.h"
#include "tools/sweep_list.h"
#include "tools/table.h"

namespace drover {
namespace {

/// What a narrow terminal does without, so that the arguments are seen.
constexpr std::array<std::string_view, 3> kOptionalColumns = {"HOME", "CALLS/S", "NMIGS"};

/// The processes that the command line names. As with ps(1), one is listed if its pid or its user
/// is named.
struct Selection {
  std::set<pid_t> pids;
  std::set<uid_t> users;

  bool is_all() const { return pids.empty() && users.empty(); }
  bool has(pid_t pid, uid_t uid) const {
    return is_all() || pids.contains(pid) || users.contains(uid);
  }
};

double checkpoint_age_s(const local::Job& job) {
  return static_cast<double>(std::max<std::int64_t>(wall_clock_ms() - job.checkpoint_ms(), 0)) /
         1e3;
}

std::string state_of(const local::Job& job) {
  if (job.lost()) return "lost";
  if (job.waits_code().empty() || job_status_named(job.state()) != JobStatus::kWaiting)
    return job.state();
  return reason_named(job.waits_code()) == Reason::kWaitsForMemory ? "waiting:memory"
                                                                   : "waiting:cpu";
}

/// As a column has it: 40s, 12m, 3h, 2d.
std::string checkpoint_age(const local::Job& job) {
  if (job.checkpoint_dir().empty()) return "-";
  if (job.checkpoint_ms() == 0) return "none";
  const auto age = static_cast<std::int64_t>(checkpoint_age_s(job));
  for (const auto& [unit, seconds] :
       {std::pair('d', 86400), std::pair('h', 3600), std::pair('m', 60)})
    if (age >= std::int64_t{2} * seconds) return fmt::format("{}{}", age / seconds, unit);
  return fmt::format("{}s", age);
}

Json to_json(const local::Job& job, const Arguments& arguments) {
  Json calls = Json::object();
  for (const local::CallCount& call : job.calls())
    calls[std::string(syscall_name(call.number()))] = {{"served", call.served()},
                                                       {"forced_home", call.forced_home()},
                                                       {"answered_away", call.answered_away()}};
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
          {"command", whole_characters(job.command())},
          {"arguments", arguments},
          {"never_automatic", job.never_automatic()},
          {"last_refusal", job.last_refusal()},
          {"last_refusal_code", job.last_refusal_code()},
          {"waits_code", job.waits_code()},
          {"discarded_why", job.discarded_why()},
          {"going_back", job.going_back()},
          {"wait_status", job.wait_status()},
          {"keep_memory", job.keep_memory()},
          {"kept", job.kept()},
          {"kept_why_not", job.kept_why_not()},
          {"protected", job.is_protected()},
          {"unprotected_why", job.unprotected_why()},
          {"recoveries", job.recoveries()},
          {"snapshots", job.snapshots()},
          {"lost", job.lost()},
          {"checkpoint_dir", job.checkpoint_dir()},
          {"checkpoint_age_s", job.checkpoint_ms() == 0 ? Json() : Json(checkpoint_age_s(job))},
          {"checkpoint_error", job.checkpoint_error()},
          {"task_programs", Json(job.task().programs())},
          {"calls", calls}};
}

Json to_json(const local::Guest& guest) {
  return {{"job", guest.job()},
          {"pid", guest.pid()},
          {"home", guest.home()},
          {"uid", guest.uid()},
          {"user", guest.user()},
          {"command", whole_characters(guest.command())},
          {"state", guest.state()},
          {"tasks", guest.tasks()},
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

/// Without loadd there is no queue.
std::vector<local::Queued> ask_queue(const Options& options) {
  auto loadd = LocalClient::connect(options.text("run-dir"), kLoadd);
  local::Request request;
  request.mutable_list_queue();
  const auto replies = loadd ? loadd->ask(request) : loadd.error();
  std::vector<local::Queued> queue;
  if (!replies) return queue;
  for (const local::Reply& reply : *replies) queue.append_range(reply.queue().entries());
  return queue;
}

/// At home a task has only a stopped process, so it is shown as what runs on its node.
void show_task_as_it_runs(local::Job& job) {
  if (!job.has_task()) return;
  job.set_cpu_away_ns(job.cpu_away_ns() + job.task().cpu_ns());
  job.set_rss_bytes(job.task().rss_bytes());
  if (!job.task().programs().empty()) job.set_command(*job.task().programs().rbegin());
}

std::vector<Arguments> arguments_of(std::span<const local::Job> jobs) {
  std::vector<pid_t> pids;
  for (const local::Job& job : jobs) pids.push_back(job.pid());
  return ArgumentReader().read(pids);
}

/// A list in the form that was asked for: `objects` with --json, else `rows` below their heads.
struct Listing {
  std::vector<Row> rows;
  std::size_t text_columns = 0;
  Json objects = Json::array();

  bool empty() const { return rows.size() == 1 && objects.empty(); }
};

Result<Listing> list_jobs(LocalClient& client, const Options& options, const Selection& selection) {
  local::Request request;
  request.mutable_list_jobs()->set_ended(options.yes("ended"));
  DROVER_TRY(auto jobs, ask_jobs(client, request));
  std::erase_if(jobs, [&](const local::Job& job) { return !selection.has(job.pid(), job.uid()); });
  // The pid of one that has ended may be another's by now.
  const auto arguments =
      options.yes("ended") ? std::vector<Arguments>(jobs.size()) : arguments_of(jobs);
  Listing list{{{"PID", "USER", "HOME", "WHERE", "STATE", "NMIGS", "CPU-HOME", "CPU-AWAY",
                 "CALLS/S", "RSS", "COMMAND"}},
               4};
  for (std::size_t i = 0; i < jobs.size(); ++i) {
    local::Job& job = jobs[i];
    const std::string at_home = job.command();
    show_task_as_it_runs(job);
    const std::string within = job.command() != at_home ? "[" + job.command() + "] " : "";
    if (options.yes("json"))
      list.objects.push_back(to_json(job, arguments[i]));
    else
      list.rows.push_back({std::to_string(job.pid()), user_name(job.uid()), job.home(), job.where(),
                           state_of(job), std::to_string(job.moves()), seconds(job.cpu_home_ns()),
                           seconds(job.cpu_away_ns()),
                           fmt::format("{:.0f}", job.calls_per_second()), size(job.rss_bytes()),
                           within + command_line(arguments[i], at_home)});
  }
  // The column is there only for those who use checkpoints.
  if (std::ranges::any_of(jobs, &local::Job::checkpoint_pid))
    for (std::size_t i = 0; i < list.rows.size(); ++i)
      list.rows[i].insert(list.rows[i].end() - 1, i == 0 ? "CKPT" : checkpoint_age(jobs[i - 1]));
  if (std::ranges::any_of(jobs, &local::Job::recoveries))
    for (std::size_t i = 0; i < list.rows.size(); ++i)
      list.rows[i].insert(list.rows[i].end() - 1,
                          i == 0 ? "RECOV" : std::to_string(jobs[i - 1].recoveries()));
  return list;
}

Result<Listing> list_guests(LocalClient& client, const Options& options,
                            const Selection& selection) {
  local::Request request;
  request.mutable_list_guests();
  DROVER_TRY(const auto replies, client.ask(request));
  Listing list{{{"PID", "USER", "HOME", "STATE", "CPU", "RSS", "JOB", "COMMAND"}}, 3};
  for (const local::Reply& reply : replies)
    for (const local::Guest& guest : reply.guests().guests()) {
      if (!selection.has(guest.pid(), guest.uid())) continue;
      if (options.yes("json"))
        list.objects.push_back(to_json(guest));
      else
        list.rows.push_back(
            {guest.tasks() ? "tasks" : std::to_string(guest.pid()),
             fmt::format("{}@{}", guest.user().empty() ? std::to_string(guest.uid()) : guest.user(),
                         guest.home()),
             guest.home(), guest.state(), seconds(guest.cpu_ns()), size(guest.rss_bytes()),
             guest.job(), guest.command().empty() ? "-" : guest.command()});
    }
  return list;
}

Result<Listing> list_queue(LocalClient& client, const Options& options,
                           const Selection& selection) {
  local::Request request;
  request.mutable_list_queue();
  DROVER_TRY(const auto replies, client.ask(request));
  Listing list{{{"POSITION", "PID", "USER", "WAITED", "COMMAND"}}, 0};
  for (const local::Reply& reply : replies)
    for (const local::Queued& entry : reply.queue().entries()) {
      if (!selection.has(entry.pid(), entry.uid())) continue;
      if (options.yes("json"))
        list.objects.push_back({{"position", entry.position()},
                                {"pid", entry.pid()},
                                {"uid", entry.uid()},
                                {"user", user_name(entry.uid())},
                                {"waited_s", entry.waited_ms() / 1e3},
                                {"priority", entry.priority()},
                                {"why", entry.why()},
                                {"command", whole_characters(entry.command())}});
      else
        list.rows.push_back({std::to_string(entry.position()), std::to_string(entry.pid()),
                             user_name(entry.uid()), std::to_string(entry.waited_ms() / 1000),
                             entry.command()});
    }
  return list;
}

Result<std::vector<ListedSweep>> list_sweeps(const Options& options, const Selection& selection) {
  DROVER_TRY(LocalClient migrated, LocalClient::connect_to_read(options.text("run-dir")));
  local::Request request;
  request.mutable_list_jobs();
  DROVER_TRY(auto jobs, ask_jobs(migrated, request));
  std::erase_if(jobs, [&](const local::Job& job) { return !selection.has(job.pid(), job.uid()); });
  return ask_sweeps(jobs, ask_queue(options));
}

Result<bool> show_sweeps(const Options& options, const Selection& selection) {
  DROVER_TRY(const auto sweeps, list_sweeps(options, selection));
  if (options.yes("json"))
    print_json(sweeps_as_json(sweeps));
  else
    std::fputs(sweeps_as_text(sweeps).c_str(), stdout);
  return selection.is_all() || !sweeps.empty();
}

/// Below the queue, which is shown without migrated too. False if there are none.
bool add_sweeps(const Options& options, const Selection& selection) {
  const auto sweeps = list_sweeps(options, selection);
  if (!sweeps || sweeps->empty()) return false;
  std::fputs(("\n" + sweeps_as_text(*sweeps)).c_str(), stdout);
  return true;
}

/// False if processes were named and none of them is there.
Result<bool> show_list(LocalClient& client, const Options& options, const Selection& selection) {
  const auto ask = options.yes("guests")  ? list_guests
                   : options.yes("queue") ? list_queue
                                          : list_jobs;
  DROVER_TRY(Listing list, ask(client, options, selection));
  if (options.yes("json")) {
    print_json(list.objects);
  } else {
    // The table of guests has an id, of which a part is of no use.
    const auto width =
        options.yes("wide") || options.yes("guests") ? std::nullopt : terminal_width();
    if (width) fit_table(list.rows, *width, kOptionalColumns);
    const bool without_home = ask == list_jobs && list.rows.front()[2] != "HOME";
    print_table(list.rows, list.text_columns - (without_home ? 1 : 0));
    if (options.yes("queue") && add_sweeps(options, selection)) return true;
  }
  return selection.is_all() || !list.empty();
}

/// What the deputy will say of its memory when it is to leave home. migrated does not look at that:
/// it takes longer the more there is, and only its owner has to wait for it here.
void add_objections_of_memory(local::Job& job) {
  if (job.where() != job.home() || !job.reasons().empty()) return;
  const Why why = objection_of_memory(job.pid());
  if (why.empty()) return;
  job.add_reasons(why.words);
  job.add_reason_codes(why.code());
}

/// False if the process is not in the queue.
bool show_why_queued(const Options& options, pid_t pid) {
  for (const local::Queued& entry : ask_queue(options)) {
    if (entry.pid() != pid) continue;
    const std::string verdict =
        fmt::format("waits in the queue (mosrun -q) at position {}, until a node has room: {}",
                    entry.position(), entry.why());
    if (options.yes("json"))
      print_json({{"pid", pid},
                  {"state", "queued"},
                  {"position", entry.position()},
                  {"reasons", Json::array()},
                  {"reason_codes", Json::array()},
                  {"can_move", false},
                  {"verdict", verdict}});
    else
      std::printf("%d: %s\n", pid, verdict.c_str());
    return true;
  }
  return false;
}

Status show_why(LocalClient& client, const Options& options) {
  local::Request request;
  const int pid = static_cast<int>(options.number("why"));
  if (show_why_queued(options, pid)) return {};
  request.mutable_job_details()->set_pid(pid);
  auto found = ask_jobs(client, request);
  if (!found) return found.error().within(std::to_string(pid));
  local::Job& job = found->at(0);
  add_objections_of_memory(job);
  const bool can_move = job.reasons().empty() && job.last_refusal().empty();
  // Without loadd nothing moves by itself, and mosctl status says that.
  const auto place = explain_job(options.text("run-dir"), pid);
  const std::string verdict = place ? place->verdict() : "";
  if (options.yes("json")) {
    Json json = to_json(job, arguments_of({&job, 1}).front());
    json["reasons"] = std::vector<std::string>(job.reasons().begin(), job.reasons().end());
    json["reason_codes"] =
        std::vector<std::string>(job.reason_codes().begin(), job.reason_codes().end());
    json["can_move"] = can_move;
    json["decision"] = place ? decision_as_json(*place) : Json();
    json["verdict"] = verdict;
    print_json(json);
    return {};
  }
  const auto say = [pid](const std::string& words) {
    std::printf("%d: %s\n", pid, printable(words).c_str());
  };
  say(fmt::format("{} on {}, {}", whole_characters(job.command()), job.where(), job.state()));
  if (!job.waits_code().empty()) say(Why(reason_named(job.waits_code())).words);
  if (reason_named(job.waits_code()) == Reason::kWaitsForMemory)
    say(fmt::format("it has {}, and is expected to need {}", size(job.rss_bytes()),
                    size(job.expected_bytes())));
  if (job.reasons().empty()) say(can_move ? "can move" : "its last move failed");
  for (const std::string& reason : job.reasons()) say("cannot move: " + reason);
  if (!job.going_back().empty())
    say(job.going_back());
  else if (job.reasons().empty() && !verdict.empty())
    say(verdict);
  if (!job.discarded_why().empty()) say("its task was discarded: " + job.discarded_why());
  if (!job.slow_file().empty()) say("away, each call on " + job.slow_file() + " would go home");
  if (job.is_protected()) say("protected: if " + job.where() + " is lost, it is recovered");
  if (!job.unprotected_why().empty() && job.where() != job.home())
    say("unprotected: " + job.unprotected_why());
  if (job.recoveries() > 0) say(fmt::format("recoveries: {}", job.recoveries()));
  if (job.kept()) say("if " + job.where() + " is lost, it resumes at home from where it left");
  if (!job.kept_why_not().empty() && !job.is_protected())
    say("if " + job.where() + " is lost, it is killed: " + job.kept_why_not());
  if (!job.checkpoint_error().empty()) say("cannot checkpoint: " + job.checkpoint_error());
  if (!job.last_refusal().empty()) say("last refusal: " + job.last_refusal());
  return {};
}

/// The words of a list with commas or blanks between them; an error if it has none.
Result<std::vector<std::string>> words_of_list(const std::string& list) {
  std::vector<std::string> words = split_words(list, ", \t\n\v\f\r");
  if (words.empty()) return invalid_input("empty list of pids or users");
  return words;
}

Result<Selection> selection_of(const Options& options) {
  if (options.given("why") + options.yes("guests") + options.yes("queue") + options.yes("sweeps") +
          options.yes("ended") >
      1)
    return invalid_input("--why, --guests, --queue, --sweeps and --ended are mutually exclusive");
  Selection selection;
  std::vector<std::string> lists = options.operands();
  if (options.given("pid")) lists.push_back(options.text("pid"));
  for (const std::string& list : lists) {
    DROVER_TRY(const auto words, words_of_list(list));
    for (const std::string& word : words) {
      DROVER_TRY(const pid_t pid, parse_pid(word));
      selection.pids.insert(pid);
    }
  }
  if (options.given("user")) {
    DROVER_TRY(const auto words, words_of_list(options.text("user")));
    for (const std::string& word : words) {
      DROVER_TRY(const uid_t uid, user_id(word));
      selection.users.insert(uid);
    }
  }
  if (options.given("why") && !selection.is_all())
    return invalid_input("--why: cannot be combined with other pids or users");
  return selection;
}

/// The exit status.
Result<int> show(const Options& options, const Selection& selection) {
  DROVER_TRY(LocalClient client,
             LocalClient::connect_to_read(options.text("run-dir"),
                                          options.yes("queue") ? kLoadd : kMigrated));
  bool found = true;
  if (options.given("why")) {
    DROVER_CHECK(show_why(client, options));
  } else if (options.yes("sweeps")) {
    DROVER_TRY(found, show_sweeps(options, selection));
  } else {
    DROVER_TRY(found, show_list(client, options, selection));
  }
  DROVER_CHECK(flush_output());
  return found ? 0 : 1;
}

int run(int argc, char** argv) {
  Options options("mosps", "[options] [PID...]", "List this node's jobs, guests, or queue.");
  options.add({"json", 0, OptionKind::kSwitch, "", "", "print JSON"})
      .add({"why", 0, OptionKind::kNumber, "PID", "", "show whether PID can move, and if not, why",
            1, 1U << 22})
      .add({"guests", 'g', OptionKind::kSwitch, "", "", "list the guests running on this node"})
      .add({"queue", 'q', OptionKind::kSwitch, "", "",
            "list the queued jobs (mosrun -q), and the sweeps"})
      .add({"sweeps", 0, OptionKind::kSwitch, "", "", "list only the sweeps (mosrun -S)"})
      .add({"ended", 0, OptionKind::kSwitch, "", "", "list recently finished jobs"})
      .add({"pid", 'p', OptionKind::kText, "PID,...", "", "list only these processes"})
      .add({"user", 'u', OptionKind::kText, "USER,...", "",
            "list only the processes of these users"})
      .add(
          {"wide", 'w', OptionKind::kSwitch, "", "", "do not truncate lines to the terminal width"})
      .use("run-dir")
      .operands(0, SIZE_MAX);
  options.parse_or_exit(argc, argv);
  const auto selection = selection_of(options);
  if (!selection) {
    print_error("mosps", selection.error());
    return 2;
  }
  const auto status = show(options, *selection);
  if (status) return *status;
  print_error("mosps", status.error());
  return 1;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}
