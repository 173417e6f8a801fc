// mosstat: what has become of the moves that this node ordered, and what its jobs have used.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <ctime>
#include <optional>
#include <string>
#include <vector>

#include "common/clock.h"
#include "common/config.h"
#include "common/crash_report.h"
#include "common/foreign_words.h"
#include "common/local/client.h"
#include "common/local/protection.h"
#include "common/local/vm_status.h"
#include "common/text.h"
#include "common/units.h"
#include "migrate/migrated/peers/job_id.h"
#include "tools/job_report.h"
#include "tools/table.h"
#include "tools/timeline.h"
#include "tools/vm_json.h"

namespace drover {
namespace {

constexpr std::uint64_t kUsualList = 20;

enum class Form { kTable, kJson, kCsv };

/// What the command line asks for.
struct Question {
  std::string by;
  std::uint64_t last_seconds = 0;  ///< 0: all that is kept
  std::uint64_t moves = 0;         ///< so many are listed; 0: sums
  bool jobs = false;               ///< sums of jobs that have ended, not of moves
  bool checkpoints = false;        ///< likewise
  bool lent = false;               ///< sums of guests
  Form form = Form::kTable;
  std::optional<local::ListProcesses> trace;  ///< this job's timeline or report, and nothing else
};

Result<std::uint64_t> parse_span(const std::string& text) {
  const auto span = parse_duration(text);
  if (!span) return invalid_input("--last: " + text + ": not a duration such as 90m, 24h or 7d");
  return static_cast<std::uint64_t>(std::ceil(span->count()));
}

std::string milliseconds(std::uint64_t ns) { return fmt::format("{:.1f}", ns / 1e6); }

/// Hours, minutes and seconds.
std::string clock_time(std::uint64_t ns) {
  const std::uint64_t seconds = ns / 1'000'000'000;
  return fmt::format("{}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
}

/// The same answer as objects and as rows, of which the first is the heading.
void print(Form form, const Json& list, const std::vector<Row>& rows, std::size_t text_columns,
           const char* nothing) {
  if (form == Form::kJson)
    print_json(list);
  else if (form == Form::kCsv)
    std::fputs(format_csv(list).c_str(), stdout);
  else if (rows.size() == 1 && nothing != nullptr)
    std::puts(nothing);
  else
    print_table(rows, text_columns);
}

std::int64_t as_number(const std::string& text) {
  return parse_number<std::int64_t>(text).value_or(0);
}

// ---------------------------------------------------------------------------- sums

/// Empty if nothing is summed up by that.
std::string heading(const std::string& by) {
  if (by == "node") return "TO";
  if (by == "user") return "USER";
  if (by == "program") return "PROGRAM";
  return by == "hour" ? "HOUR" : by == "day" ? "DAY" : "";
}

std::string readable_key(const std::string& by, const std::string& key) {
  if (by == "user") return user_name(static_cast<std::uint32_t>(as_number(key)));
  if (by == "hour") return local_time(as_number(key) / 1000, "%F %R");
  if (by == "day") return local_time(as_number(key) / 1000, "%F");
  return key;
}

Json key_to_json(const std::string& by, const std::string& key) {
  if (by == "user") return {{"uid", as_number(key)}, {"user", readable_key(by, key)}};
  if (by == "hour" || by == "day") return {{by, as_number(key) / 1000}};
  return {{by, whole_characters(key)}};
}

Json to_json(const Question& question, const local::MoveSum& sum) {
  Json json = key_to_json(question.by, sum.key());
  json.update({{question.checkpoints ? "checkpoints" : "moves", sum.moves()},
               {"failed", sum.failed()},
               {"bytes", sum.bytes()},
               {"freeze_s", sum.freeze_ns() / 1e9},
               {"longest_freeze_s", sum.longest_freeze_ns() / 1e9},
               {"duration_s", sum.duration_ns() / 1e9}});
  if (!question.checkpoints)
    json.update({{"rounds", sum.rounds()}, {"saved_bytes", sum.saved_bytes()}});
  return json;
}

Status show_sums(LocalClient& client, const Question& question) {
  const std::string& by = question.by;
  local::Request request;
  request.mutable_sum_moves()->set_by(by);
  request.mutable_sum_moves()->set_checkpoints(question.checkpoints);
  request.mutable_sum_moves()->set_last_seconds(question.last_seconds);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  Json list = Json::array();
  std::vector<Row> rows = {{question.checkpoints ? "CHECKPOINTS" : "MOVES", "FAILED",
                            question.checkpoints ? "WRITTEN" : "SENT", "FREEZE-MS", "LONGEST-MS",
                            "TOOK-S", heading(by)}};
  for (const local::MoveSum& sum : reply.sums().sums()) {
    list.push_back(to_json(question, sum));
    const std::uint64_t made = std::max<std::uint64_t>(sum.moves(), 1);
    rows.push_back({std::to_string(sum.moves()), std::to_string(sum.failed()), size(sum.bytes()),
                    milliseconds(sum.freeze_ns() / made), milliseconds(sum.longest_freeze_ns()),
                    seconds(sum.duration_ns() / made), readable_key(by, sum.key())});
  }
  print(question.form, list, rows, 0, question.checkpoints ? "no checkpoints" : "no moves");
  return {};
}

Status show_jobs(LocalClient& client, const Question& question) {
  const std::string& by = question.by;
  local::Request request;
  request.mutable_sum_jobs()->set_by(by);
  request.mutable_sum_jobs()->set_last_seconds(question.last_seconds);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  Json list = Json::array();
  std::vector<Row> rows = {{"JOBS", "MOVED", "CPU-HOME", "CPU-AWAY", "TOOK", heading(by)}};
  for (const local::JobSum& sum : reply.job_sums().sums()) {
    Json json = key_to_json(by, sum.key());
    json.update({{"jobs", sum.jobs()},
                 {"moved", sum.moved()},
                 {"cpu_home_s", sum.cpu_home_ns() / 1e9},
                 {"cpu_away_s", sum.cpu_away_ns() / 1e9},
                 {"wall_s", sum.wall_ns() / 1e9}});
    list.push_back(std::move(json));
    rows.push_back({std::to_string(sum.jobs()), std::to_string(sum.moved()),
                    clock_time(sum.cpu_home_ns()), clock_time(sum.cpu_away_ns()),
                    clock_time(sum.wall_ns()), readable_key(by, sum.key())});
  }
  print(question.form, list, rows, 0, "no finished jobs");
  return {};
}

Status show_lent(LocalClient& client, const Question& question) {
  // The users of guests are names on other nodes.
  const std::string by = question.by == "user" ? "guest_user" : question.by;
  local::Request request;
  request.mutable_sum_jobs()->set_by(question.by);
  request.mutable_sum_jobs()->set_last_seconds(question.last_seconds);
  request.mutable_sum_jobs()->set_guests(true);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  Json list = Json::array();
  std::vector<Row> rows = {
      {"GUESTS", "CPU", "STAYED", by == "node" ? "HOME" : heading(question.by)}};
  for (const local::JobSum& sum : reply.job_sums().sums()) {
    Json json = key_to_json(by, sum.key());
    json.update({{"guests", sum.jobs()},
                 {"cpu_s", sum.cpu_away_ns() / 1e9},
                 {"wall_s", sum.wall_ns() / 1e9}});
    list.push_back(std::move(json));
    rows.push_back({std::to_string(sum.jobs()), clock_time(sum.cpu_away_ns()),
                    clock_time(sum.wall_ns()), readable_key(by, sum.key())});
  }
  print(question.form, list, rows, 0, "no guests have left yet");
  return {};
}

// ---------------------------------------------------------------------------- the moves themselves

Json to_json(const local::Move& move) {
  return {{"id", move.id()},
          {"when", move.when_ms() / 1e3},
          {"pid", move.pid()},
          {"uid", move.uid()},
          {"user", user_name(move.uid())},
          {"command", whole_characters(move.command())},
          {"from", move.from()},
          {"to", move.to()},
          {"reason", move.reason()},
          {"bytes", move.bytes()},
          {"freeze_s", move.freeze_ns() / 1e9},
          {"duration_s", move.duration_ns() / 1e9},
          {"error", move.error()},
          {"rounds", move.rounds()},
          {"saved_bytes", move.saved_bytes()}};
}

/// Newest first. One answer holds only so many, so they are asked for page by page.
Result<std::vector<local::Move>> ask_moves(LocalClient& client, std::uint64_t most,
                                           std::int64_t since_ms) {
  std::vector<local::Move> moves;
  while (moves.size() < most) {
    local::Request request;
    request.mutable_list_moves()->set_most(static_cast<std::uint32_t>(most - moves.size()));
    if (!moves.empty()) request.mutable_list_moves()->set_before_id(moves.back().id());
    DROVER_TRY(const local::Reply reply, client.ask_one(request));
    if (reply.moves().moves().empty()) break;
    for (const local::Move& move : reply.moves().moves()) {
      if (move.when_ms() < since_ms) return moves;
      moves.push_back(move);
    }
  }
  return moves;
}

std::int64_t earliest_ms(const Question& question) {
  if (question.last_seconds == 0) return 0;
  return (std::time(nullptr) - static_cast<std::int64_t>(question.last_seconds)) * 1000;
}

Status show_vm_moves(const std::string& run_dir, const Question& question) {
  DROVER_TRY(const local::VmStatus status, read_vm_status(run_dir));
  Json list = Json::array();
  std::vector<Row> rows = {{"WHEN", "VM", "FROM", "TO", "TOOK-S", "REASON"}};
  for (auto move = status.moves().rbegin(); move != status.moves().rend(); ++move) {
    if (list.size() == question.moves || move->when_ms() < earliest_ms(question)) break;
    list.push_back(vm_move_json(*move));
    rows.push_back({local_time(move->when_ms() / 1000, "%F %T"), move->name(), move->from(),
                    move->to(),
                    move->duration_ms() == 0 ? "-" : std::to_string(move->duration_ms() / 1000),
                    move->error().empty() ? move->reason() : "failed: " + move->error()});
  }
  print(question.form, list, rows, 3, "no migrations of VMs");
  return {};
}

Status show_moves(LocalClient& client, const Question& question) {
  DROVER_TRY(const auto moves, ask_moves(client, question.moves, earliest_ms(question)));
  Json list = Json::array();
  std::vector<Row> rows = {{"WHEN", "PID", "USER", "FROM", "TO", "SENT", "SAVED", "ROUNDS",
                            "FREEZE-MS", "TOOK-S", "COMMAND", "REASON"}};
  for (const local::Move& move : moves) {
    list.push_back(to_json(move));
    const std::string why = move.error().empty()             ? move.reason()
                            : move.reason() == kReasonOfLoss ? move.error()
                                                             : "failed: " + move.error();
    rows.push_back({local_time(move.when_ms() / 1000, "%F %T"), std::to_string(move.pid()),
                    user_name(move.uid()), move.from(), move.to(), size(move.bytes()),
                    size(move.saved_bytes()), std::to_string(move.rounds()),
                    milliseconds(move.freeze_ns()), seconds(move.duration_ns()), move.command(),
                    why});
  }
  print(question.form, list, rows, 4, nullptr);
  return {};
}

// ---------------------------------------------------------------------------- a job's timeline

Result<local::ProcessList> ask_processes(LocalClient& client, const local::ListProcesses& which) {
  local::Request request;
  local::ListProcesses& page = *request.mutable_list_processes() = which;
  local::ProcessList job;
  for (;;) {
    DROVER_TRY(const local::Reply reply, client.ask_one(request));
    job.MergeFrom(reply.processes());
    if (reply.processes().processes().empty()) return job;
    page.set_job(job.job());  // another may be the latest by now
    page.set_after(job.processes().rbegin()->number());
  }
}

Status show_report(LocalClient& client, const Question& question) {
  local::Request request;
  *request.mutable_list_processes() = *question.trace;
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  if (question.form == Form::kJson)
    print_json(report_as_json(reply.processes()));
  else
    std::fputs(report_as_text(reply.processes()).c_str(), stdout);
  return {};
}

Status show_trace(LocalClient& client, const local::ListProcesses& which) {
  DROVER_TRY(const local::ProcessList job, ask_processes(client, which));
  std::int64_t since_ms = wall_clock_ms();
  for (const local::JobProcess& process : job.processes())
    since_ms = std::min(since_ms, process.began_us() / 1000);
  DROVER_TRY(const auto moves, ask_moves(client, UINT32_MAX, since_ms));
  const Json trace = timeline_of(job, moves, now_ns(CLOCK_REALTIME) / 1000);
  std::puts(format_json(trace, -1).c_str());
  if (job.forgotten() > 0)
    std::fputs(fmt::format("mosstat: {} processes that exited early are no longer in the history\n",
                           job.forgotten())
                   .c_str(),
               stderr);
  return {};
}

// ---------------------------------------------------------------------------- the command line

Result<local::ListProcesses> job_to_trace(const Options& options) {
  const bool reports = options.yes("report");
  if (reports && options.yes("trace"))
    return invalid_input("--report and --trace are mutually exclusive");
  for (const char* other : {"by", "jobs", "checkpoints", "last", "moves", "vms", "lent", "csv"})
    if (options.given(other))
      return invalid_input(
          fmt::format("--{} and --{} are mutually exclusive", reports ? "report" : "trace", other));
  local::ListProcesses which;
  which.set_report(reports);
  if (options.operands().empty()) return which;
  const std::string& word = options.operands().front();
  const std::int64_t pid = as_number(word);
  if (valid_job_id(word))
    which.set_job(word);
  else if (pid > 0 && pid <= INT32_MAX && word == std::to_string(pid))
    which.set_pid(static_cast<std::int32_t>(pid));
  else
    return invalid_input(word + ": not a pid or a job id");
  return which;
}

Result<Question> question_of(const Options& options) {
  Question question;
  if (options.yes("trace") || options.yes("report")) {
    if (options.yes("json")) question.form = Form::kJson;
    DROVER_TRY(question.trace, job_to_trace(options));
    return question;
  }
  question.by = options.text("by");
  question.jobs = options.yes("jobs");
  question.checkpoints = options.yes("checkpoints");
  if (question.checkpoints && (question.jobs || options.yes("moves")))
    return invalid_input("--checkpoints, --jobs and --moves are mutually exclusive");
  question.lent = options.yes("lent");
  for (const char* other : {"jobs", "checkpoints", "moves", "vms"})
    if (question.lent && options.given(other))
      return invalid_input(fmt::format("--lent and --{} are mutually exclusive", other));
  if ((question.jobs || question.checkpoints || question.lent) && !options.given("by"))
    question.by = "user";
  if (heading(question.by).empty())
    return invalid_input("--by: " + question.by + ": must be node, user, program, hour or day");
  if (question.jobs && question.by == "node")
    return invalid_input(
        "--jobs: group by user, program, hour or day: a job may have run on many nodes");
  if (options.yes("json") && options.yes("csv"))
    return invalid_input("--json and --csv are mutually exclusive");
  if (options.yes("json")) question.form = Form::kJson;
  if (options.yes("csv")) question.form = Form::kCsv;
  if (options.given("last")) {
    DROVER_TRY(question.last_seconds, parse_span(options.text("last")));
  }
  if (options.yes("moves")) {
    if (options.given("by")) return invalid_input("--by and --moves are mutually exclusive");
    if (question.jobs) return invalid_input("--jobs and --moves are mutually exclusive");
    question.moves = kUsualList;
  }
  if (options.yes("vms")) {
    for (const char* other : {"by", "jobs", "checkpoints"})
      if (options.given(other))
        return invalid_input(fmt::format("--vms and --{} are mutually exclusive", other));
    question.moves = kUsualList;
  }
  if (options.operands().empty()) return question;
  const bool lists = question.moves > 0;
  const std::string& many = options.operands().front();
  question.moves = static_cast<std::uint64_t>(std::max<std::int64_t>(as_number(many), 0));
  if (!lists || many != std::to_string(question.moves) || question.moves == 0 ||
      question.moves > UINT32_MAX)
    return invalid_input(many + ": not a number of moves (--moves N)");
  return question;
}

int run(int argc, char** argv) {
  Options options("mosstat",
                  "[options]\n       mosstat --moves | --vms [N] [options]\n       mosstat --trace "
                  "[PID|JOB] > FILE\n"
                  "       mosstat --last | --report [PID|JOB]",
                  "Summarize or list the moves of this node's jobs, or summarize their CPU time.");
  options
      .add(
          {"by", 0, OptionKind::kText, "WHAT", "node", "group by node, user, program, hour or day"})
      .add({"jobs", 0, OptionKind::kSwitch, "", "",
            "show the CPU time of finished jobs, at home and away"})
      .add(
          {"checkpoints", 0, OptionKind::kSwitch, "", "", "summarize checkpoints instead of moves"})
      .add({"lent", 0, OptionKind::kSwitch, "", "",
            "show the CPU time that guests have used on this node"})
      .add({"last", 0, OptionKind::kText, "TIME", "",
            "include only the last TIME, such as 24h or 7d"})
      .add({"moves", 0, OptionKind::kSwitch, "", "",
            "list the last N moves (default 20), newest first"})
      .add(
          {"vms", 0, OptionKind::kSwitch, "", "", "list the last N migrations of virtual machines"})
      .add({"trace", 0, OptionKind::kSwitch, "", "",
            "print a job's timeline for Perfetto (default: your latest job)"})
      .add({"report", 0, OptionKind::kSwitch, "", "",
            "show what a job has used and gained (also: --last without TIME)"})
      .add({"json", 0, OptionKind::kSwitch, "", "", "print JSON"})
      .add({"csv", 0, OptionKind::kSwitch, "", "", "print CSV"})
      .use("run-dir")
      .operands(0, 1);
  std::string report = "--report";
  for (int i = 1; i < argc; ++i) {
    const bool has_value = i + 1 < argc && !std::string_view(argv[i + 1]).starts_with("--");
    if (argv[i] == std::string_view("--last") && !has_value) argv[i] = report.data();
  }
  options.parse_or_exit(argc, argv);
  const auto question = question_of(options);
  if (!question) {
    print_error("mosstat", question.error());
    return 2;
  }
  auto client = LocalClient::connect_to_read(options.text("run-dir"));
  Status shown = options.yes("vms")      ? show_vm_moves(options.text("run-dir"), *question)
                 : !client               ? Status(client.error())
                 : options.yes("report") ? show_report(*client, *question)
                 : question->trace       ? show_trace(*client, *question->trace)
                 : question->moves > 0   ? show_moves(*client, *question)
                 : question->lent        ? show_lent(*client, *question)
                 : question->jobs        ? show_jobs(*client, *question)
                                         : show_sums(*client, *question);
  if (shown) shown = flush_output();
  if (shown) return 0;
  print_error("mosstat", shown.error());
  return 1;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}
