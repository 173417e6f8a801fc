// mosmigrate: moves a process now and waits for it.
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <future>
#include <string>
#include <string_view>

#include "common/config.h"
#include "common/crash_report.h"
#include "common/local/client.h"
#include "common/signal_set.h"
#include "common/text.h"
#include "tools/explanation.h"
#include "tools/terminal_text.h"

namespace drover {
namespace {

constexpr std::string_view kBalance = "balance";
constexpr std::uint64_t kMegabyte = 1'000'000;

Result<local::Reply> ask_migrated(const std::string& run_dir, const local::Request& request,
                                  std::chrono::milliseconds patience = LocalClient::kPatience) {
  DROVER_TRY(LocalClient client, LocalClient::connect(run_dir));
  return client.ask_one(request, patience);
}

/// Empty until the move has taken a while.
std::string progress_of(const std::string& run_dir, int pid) {
  local::Request request;
  request.mutable_job_details()->set_pid(pid);
  const auto reply = ask_migrated(run_dir, request);
  if (!reply || reply->jobs().jobs().empty() || !reply->jobs().jobs(0).has_progress()) return "";
  const local::MoveProgress& progress = reply->jobs().jobs(0).progress();
  const std::string round =
      progress.rounds() > 0 ? " in round " + std::to_string(progress.rounds()) : "";
  return std::to_string(pid) + ": " + std::to_string(progress.bytes() / kMegabyte) + " MB sent, " +
         std::to_string(progress.left_bytes() / kMegabyte) + " MB left" + round;
}

/// The first SIGINT cancels the move, and the next one ends the wait for that.
Result<local::Migrated> migrate(const std::string& run_dir, int pid, const std::string& target) {
  constexpr std::chrono::milliseconds kGlance{200};
  local::Request request;
  request.mutable_migrate_job()->set_pid(pid);
  request.mutable_migrate_job()->set_target(target);
  // A shell has its background commands ignore it.
  const sigset_t interrupt = signals_not_ignored({SIGINT});
  change_signal_mask(SIG_BLOCK, interrupt);
  auto moved = std::async(std::launch::async, ask_migrated, run_dir, request, kForever);
  bool shown = false;
  while (moved.wait_for(kGlance) != std::future_status::ready) {
    if (const timespec now{}; sigtimedwait(&interrupt, nullptr, &now) == SIGINT) {
      pthread_sigmask(SIG_UNBLOCK, &interrupt, nullptr);
      request.mutable_cancel_move()->set_pid(pid);
      static_cast<void>(ask_migrated(run_dir, request));  // the move's own answer tells
    }
    const bool is_watched = tcgetpgrp(STDERR_FILENO) == getpgrp();
    const std::string line = is_watched ? progress_of(run_dir, pid) : "";
    if (!line.empty()) shown = std::fprintf(stderr, "\r%s\033[K", line.c_str()) > 0;
  }
  if (shown) std::fputs("\r\033[K", stderr);
  DROVER_TRY(const local::Reply reply, moved.get());
  return reply.migrated();
}

Result<std::string> best_for_any(const std::string& run_dir) {
  DROVER_TRY(LocalClient client, LocalClient::connect(run_dir, kLoadd));
  local::Request request;
  request.mutable_best_node()->set_only_ask(true);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  return reply.chosen().node();
}

/// The node, or home, where loadd expects the process to fare best, which may be where it is.
Result<std::string> best_target(const std::string& run_dir, int pid) {
  const auto explanation = explain_job(run_dir, pid);
  if (!explanation) return best_for_any(run_dir);  // it may be no job yet
  for (const local::Candidate& candidate : explanation->candidates())
    if (candidate.why_not().empty()) return candidate.node();
  return refusal("no node can take it");
}

int run(int argc, char** argv) {
  Options options("mosmigrate", "[options] PID NODE|home|balance",
                  "Move process PID to NODE, home, or the best node, and wait for the result.");
  options.add({"verbose", 'v', OptionKind::kSwitch, "", "", "report how long the move took"})
      .use("run-dir")
      .operands(2, 2);
  options.parse_or_exit(argc, argv);
  const std::string& wanted = options.operands()[1];
  const auto parsed = parse_pid(options.operands()[0]);
  if (!parsed) {
    print_error("mosmigrate", parsed.error());
    return 2;
  }
  const pid_t pid = *parsed;

  const std::string& run_dir = options.text("run-dir");
  const auto target = wanted == kBalance ? best_target(run_dir, pid) : Result<std::string>(wanted);
  const auto moved = target ? migrate(run_dir, pid, *target) : target.error();
  if (!moved) {
    const std::string to = target ? *target : "the best node";
    print_error("mosmigrate", moved.error().within(std::to_string(pid) + ": cannot move to " + to));
    return 1;
  }
  if (options.yes("verbose") && moved->from() == moved->to())
    std::printf("%d: already on %s\n", pid, moved->to().c_str());
  else if (options.yes("verbose"))
    std::printf("%d: moved from %s to %s: frozen %.1f ms, took %.1f ms, %.1f MB\n", pid,
                moved->from().c_str(), moved->to().c_str(), moved->freeze_ns() / 1e6,
                moved->duration_ns() / 1e6, moved->bytes() / 1e6);
  return 0;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}
