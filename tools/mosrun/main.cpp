// mosrun: starts a program as a job. It registers itself with migrated and then becomes the
// program, so that pid, parent, terminal and exit status are the program's own.
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <string>

#include "common/config.h"
#include "common/cpu/level.h"
#include "common/crash_report.h"
#include "common/local/on_loss.h"
#include "common/shells.h"
#include "common/text.h"
#include "common/units.h"
#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/command_file.h"
#include "tools/mosrun/files.h"
#include "tools/mosrun/keeper.h"
#include "tools/mosrun/lock_holder.h"
#include "tools/mosrun/personal.h"
#include "tools/mosrun/report.h"
#include "tools/mosrun/start.h"
#include "tools/mosrun/wide.h"

namespace drover::mosrun {
namespace {

constexpr char kUsage[] =
    "[options] PROGRAM [ARG...]\n"
    "       mosrun [options] -S N FILE\n"
    "       mosrun [options] -R DIR";

Options declare_options() {
  Options options("mosrun", kUsage,
                  "Run PROGRAM, or the commands in FILE, as jobs that can move to other nodes.");
  options.add({"home", 'h', OptionKind::kSwitch, "", "", "start on the home node (default)"})
      .add({"hosts", 0, OptionKind::kText, "HOST,...", "",
            "borrow these machines through ssh for this job; needs no root"})
      .add({"best", 'b', OptionKind::kSwitch, "", "", "start on the best node"})
      .add({"run-on", 'r', OptionKind::kNodeName, "NODE", "", "start on NODE"})
      .add({"queue", 'q', OptionKind::kSwitch, "", "",
            "queue the job until there is room, then start on the best node"})
      .add({"only", 'j', OptionKind::kNames, "A,B", "", "move only to these nodes"})
      .add({"local", 'l', OptionKind::kSwitch, "", "", "never move the job automatically"})
      .add({"memory", 'm', OptionKind::kText, "SIZE", "", "reserve memory: MB, or such as 8G"})
      .add({"cpus-per-task", 'c', OptionKind::kNumber, "N", "", "reserve N CPUs on one node", 1,
            4095})
      .add({"priority", 0, OptionKind::kNumber, "N", "",
            "with -q: pass your own jobs of a lower one (default 0)", 0, 1'000'000})
      .add({"script", 'S', OptionKind::kNumber, "N", "", "run the commands in FILE, N at a time", 1,
            10'000})
      .add({"joblog", 0, OptionKind::kText, "FILE", "",
            "with -S: log each finished command to FILE"})
      .add({"resume", 0, OptionKind::kSwitch, "", "", "skip the commands already in the job log"})
      .add({"resume-failed", 0, OptionKind::kSwitch, "", "",
            "skip only the commands that succeeded"})
      .add({"retries", 0, OptionKind::kNumber, "N", "", "with -S: try a command up to N times", 0,
            1'000'000})
      .add({"timeout", 0, OptionKind::kText, "TIME", "",
            "with -S: kill a command after TIME, such as 90, 2h or 300%"})
      .add({"results", 0, OptionKind::kText, "DIR", "",
            "with -S: keep each command's output in DIR"})
      .add({"group", 0, OptionKind::kSwitch, "", "",
            "with -S: print a command's output when it finishes"})
      .add({"keep-order", 'k', OptionKind::kSwitch, "", "",
            "like --group, in the order of the file"})
      .add({"on-loss", 0, OptionKind::kText, "hold|wait|kill|restart", "hold",
            "what to do when the job's node is unreachable"})
      .add({"protect", 0, OptionKind::kText, "on|off|require", "on",
            "survive the loss of a node; require: or else run at home"})
      .add({"checkpoint-dir", 'C', OptionKind::kText, "DIR", "", "write checkpoints to DIR"})
      .add({"checkpoint-every", 'A', OptionKind::kText, "MINUTES", "",
            "time between checkpoints (default 30; 0: only on request)"})
      .add({"restart", 'R', OptionKind::kText, "DIR", "",
            "restart the job from its last checkpoint in DIR"})
      .add({"force", 0, OptionKind::kSwitch, "", "",
            "with -R or --resume: restart even if the result may be wrong"})
      .add({"keep-memory", 0, OptionKind::kSwitch, "", "",
            "keep the job's memory at home, to resume from if its node is lost"})
      .add({"sync", 0, OptionKind::kSwitch, "", "",
            "execute every call on a file at home: no look-ahead, no buffered writes"})
      .add({"cpu", 0, OptionKind::kText, "LEVEL", "",
            "CPU features to use: native, x86-64, x86-64-v2, x86-64-v3 or x86-64-v4"})
      .add({"report", 0, OptionKind::kSwitch, "", "",
            "at the end, show what the job has used and gained"})
      .use("wide", 'w')
      .use("wide-programs")
      .use("tasks")
      .use("run-dir")
      .use("allow-root-jobs")
      .operands(0, SIZE_MAX, true);
  return options;
}

Status add_checkpoints(const Options& options, JobRequest& request) {
  const bool restarts = options.given("restart");
  if (restarts && !options.operands().empty())
    return invalid_input(options.operands()[0] + ": -R takes no program");
  if (!restarts && options.operands().empty())
    return invalid_input("usage: mosrun [options] PROGRAM [ARG...]");
  for (const char* name : {"checkpoint-dir", "script", "cpu"})
    if (restarts && options.given(name))
      return invalid_input(std::string("-R and --") + name + " are mutually exclusive");
  if (restarts && options.on_command_line("wide"))
    return invalid_input("-R and --wide are mutually exclusive");
  request.checkpoint_dir = options.text(restarts ? "restart" : "checkpoint-dir");
  request.forces_restart = options.yes("force");
  const bool resumes =
      options.given("checkpoint-dir") && (options.yes("resume") || options.yes("resume-failed"));
  if (request.forces_restart && !restarts && !resumes)
    return invalid_input("--force requires -R, or -C with --resume");
  if (request.checkpoint_dir.empty()) {
    if (restarts || options.given("checkpoint-dir")) return invalid_input("empty directory name");
    if (options.given("checkpoint-every")) return invalid_input("-A requires -C");
    if (request.on_loss == on_loss_name(OnLoss::kRestart))
      return invalid_input("--on-loss=restart requires -C");
  }
  if (options.given("checkpoint-every")) {
    DROVER_TRY(request.checkpoint_interval, parse_minutes(options.text("checkpoint-every")));
  }
  return {};
}

Status add_reservation(const Options& options, JobRequest& request) {
  const auto bytes = parse_memory_size(options.text("memory"));
  if (!bytes && options.given("memory"))
    return invalid_input("--memory: must be a size from 1M to 1024T, such as 600 (MB) or 8G");
  if (options.given("priority") && !options.given("queue"))
    return invalid_input("--priority requires -q");
  request.memory_bytes = bytes.value_or(0);
  request.cpus = static_cast<std::uint32_t>(options.number("cpus-per-task"));
  request.priority = static_cast<std::uint32_t>(options.number("priority"));
  return {};
}

/// The count of --wide is optional, so a separate word is taken for the program.
Status check_count_of_wide(const Options& options) {
  const std::string first = options.operands().empty() ? "" : options.operands().front();
  if (options.on_command_line("wide") && !options.given("script") && parse_number(first) &&
      find_program(first).empty())
    return invalid_input(first + ": no such program; for a count, write --wide=" + first);
  return {};
}

Result<TaskMode> task_mode_of(const Options& options, const JobRequest& request) {
  // A task's effects are late, it cannot be dumped, and it runs again if its node is lost.
  if (request.synchronous || !request.checkpoint_dir.empty() ||
      request.on_loss == on_loss_name(OnLoss::kKill))
    return TaskMode::kOff;
  const bool asks_for_move = request.start != JobRequest::Start::kHome && !request.is_line;
  if (asks_for_move && !options.on_command_line("tasks")) return TaskMode::kOff;
  return task_mode_named(options.text("tasks"));
}

Result<JobRequest> request_of(const Options& options) {
  using Start = JobRequest::Start;
  JobRequest request;
  int starts = 0;
  for (const auto& [option, start] :
       {std::pair("home", Start::kHome), std::pair("run-on", Start::kNode),
        std::pair("best", Start::kBest), std::pair("queue", Start::kQueue)}) {
    if (!options.given(option)) continue;
    // -q starts on the best node anyway, so -b beside it says nothing new.
    if (start != Start::kQueue || request.start != Start::kBest) ++starts;
    request.start = start;
  }
  if (starts > 1) return invalid_input("-h, -r, -b and -q are mutually exclusive");
  const auto on_loss = on_loss_named(options.text("on-loss"));
  if (!on_loss) return on_loss.error().within("--on-loss");
  const auto protect = protect_mode_named(options.text("protect"));
  if (!protect) return protect.error().within("--protect");
  if (*protect == ProtectMode::kRequire && *on_loss == OnLoss::kKill)
    return invalid_input("--protect=require and --on-loss=kill are mutually exclusive");
  if (options.yes("report") && (options.given("restart") || *on_loss == OnLoss::kRestart))
    return invalid_input("--report cannot be combined with -R or --on-loss=restart");
  request.protect = *protect;
  request.cpu = options.text("cpu");
  if (const auto level = cpu_level_named(request.cpu);
      !level && options.given("cpu") && request.cpu != kNativeCpu)
    return level.error().within("--cpu");
  request.run_dir = options.text("run-dir");
  request.node = options.text("run-on");
  request.only_nodes = options.names("only");
  request.never_automatic = options.yes("local");
  DROVER_CHECK(add_reservation(options, request));
  request.on_loss = options.text("on-loss");
  request.keep_memory = options.yes("keep-memory");
  request.synchronous = options.yes("sync");
  request.patient = request.start == Start::kQueue || options.given("script");
  request.is_line = options.given("script");
  DROVER_CHECK(check_count_of_wide(options));
  DROVER_CHECK(add_checkpoints(options, request));
  DROVER_TRY(request.tasks, task_mode_of(options, request));
  return request;
}

Result<BatchOptions> batch_of(const Options& options) {
  for (const char* name : {"joblog", "resume", "resume-failed", "retries", "group", "keep-order",
                           "timeout", "results"})
    if (options.given(name) && !options.given("script"))
      return invalid_input(std::string("--") + name + " requires -S");
  BatchOptions batch;
  if (!options.given("script")) return batch;
  if (options.operands().size() > 1)
    return invalid_input(options.operands()[1] + ": -S takes only one file");
  batch.path = options.operands()[0];
  batch.at_once = options.number("script");
  batch.joblog = options.text("joblog");
  if (options.yes("resume")) batch.resume = Resume::kUnfinished;
  if (options.yes("resume-failed")) batch.resume = Resume::kFailed;
  if (batch.resume != Resume::kNo && batch.joblog.empty())
    return invalid_input("--resume requires --joblog");
  batch.tries = options.number("retries");
  batch.keep_order = options.yes("keep-order");
  if (options.given("timeout")) {
    DROVER_TRY(batch.time_limit, TimeLimit::parse(options.text("timeout")));
  }
  if (options.given("results")) {
    DROVER_TRY(batch.results, ResultFiles::parse(options.text("results")));
  }
  // Only output that is in a file can be taken back.
  batch.group = options.yes("group") || batch.keep_order || options.given("checkpoint-dir");
  return batch;
}

/// Without `command` it is a restart.
int run_with_checkpoints(JobRequest request, const std::vector<std::string>& command) {
  const bool becomes_job = !command.empty() && request.on_loss != on_loss_name(OnLoss::kRestart);
  stay_at_home(request);
  const auto claim =
      claim_directory(request, command.empty() ? Purpose::kRestart : Purpose::kStart);
  const Status claimed = claim ? hold_for_job(request, claim->lock, becomes_job) : claim.error();
  if (!claimed) {
    say(claimed.error().message());
    return 1;
  }
  if (becomes_job) return become_job(request, command);
  KeeperHooks hooks;
  if (!command.empty()) hooks.become_job = [&] { return become_job(request, command); };
  const JobEnd end = keep_job(request, *claim, hooks);
  note_if_finished(claim->lock, end);
  return end_like(end.wait_status);
}

/// The default of drover.conf is for jobs that are left to spread, and does not change the count
/// of a job around this one.
Status apply_wide(const Options& options, const JobRequest& request) {
  const std::string& wide = options.text("wide");
  const bool stays =
      request.never_automatic || (::geteuid() == 0 && !options.yes("allow-root-jobs"));
  const bool spreads = request.start == JobRequest::Start::kHome && !stays &&
                       !options.given("script") && !options.given("restart");
  if (!options.on_command_line("wide") && (wide == "no" || !spreads || is_wide())) return {};
  if (wide == "no" || (wide == "yes" && stays)) return narrow(), Status{};
  return widen(request, parse_number<long>(wide), options.text("wide-programs"),
               !options.given("script") && !options.operands().empty() &&
                   is_user_shell(options.operands().front()));
}

/// The first thing that a new user tries.
bool asks_for_host_name(const std::vector<std::string>& command) {
  const std::string program = command.empty() ? "" : command[0].substr(command[0].rfind('/') + 1);
  return program == "hostname" || program == "uname";
}

int run(int argc, char** argv) {
  Options options = declare_options();
  options.parse_or_exit(argc, argv);
  auto request = request_of(options);
  const auto batch = batch_of(options);
  if (!request || !batch) {
    say((request ? batch.error() : request.error()).message());
    return 2;
  }
  if (const Status adopted = get_parent_if_needed(options, argv); !adopted) {
    say(adopted.error().message());
    return adopted.error().kind == ErrorKind::kInvalidInput ? 2 : 1;
  }
  // For people at a terminal; once, not by each command of a file.
  if (::geteuid() == 0 && !options.yes("allow-root-jobs") && !request->never_automatic &&
      ::isatty(STDERR_FILENO) != 0) {
    std::fputs(
        "mosrun: root's jobs stay on this node (allow-root-jobs): start them as another user\n",
        stderr);
    request->never_automatic = options.given("script");
  }
  if (!request->node.empty() && asks_for_host_name(options.operands()) &&
      ::isatty(STDERR_FILENO) != 0)
    say("a job sees its home's name on any node; mosctl demo shows that work spreads");
  if (const Status widened = apply_wide(options, *request); !widened) {
    say(widened.error().within("--wide").message());
    return 1;
  }
  // OpenMP, OpenBLAS and MKL would start a thread for each CPU of home.
  if (request->cpus > 0)
    ::setenv("OMP_NUM_THREADS", std::to_string(request->cpus).c_str(), /*overwrite=*/0);
  const auto start = [&] {
    if (options.given("script")) return run_command_file(*request, *batch, own_program());
    if (request->checkpoint_dir.empty()) return become_job(*request, options.operands());
    return run_with_checkpoints(*request, options.operands());
  };
  return options.yes("report") ? run_and_report(request->run_dir, start) : start();
}

}  // namespace
}  // namespace drover::mosrun

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::mosrun::run(argc, argv);
}
