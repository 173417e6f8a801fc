#include "tools/mosctl/trial_moves.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <csignal>
#include <thread>

#include "common/foreign_words.h"
#include "common/text.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/own_job.h"

namespace drover::mosctl {
namespace {

constexpr std::chrono::seconds kTrialStepPatience{30};
constexpr std::chrono::seconds kProtectedWithin{2};
constexpr std::chrono::milliseconds kAskAgainAfter{50};
constexpr std::size_t kTrialsAtOnce = 8;
/// Without real-time scheduling, taskd misses a few in a hundred.
constexpr int kExecsToCatch = 5;

class TrialJob {
 public:
  explicit TrialJob(const Options& options) : options_(options) {}

  /// `words`: the arguments of mosrun, for a program that copies lines.
  Status start(std::vector<std::string> words);
  Status check_task() const;
  Status move_to(const std::string& node) const;
  std::string why_unprotected() const;

 private:
  Status copy_line() const;

  const Options& options_;
  OwnJob job_;
};

Status TrialJob::start(std::vector<std::string> words) {
  words.insert(words.begin(), "-l");
  DROVER_CHECK(job_.start(options_, std::move(words)));
  return copy_line();
}

Status TrialJob::move_to(const std::string& node) const {
  local::Request request;
  request.mutable_migrate_job()->set_pid(job_.pid());
  request.mutable_migrate_job()->set_target(node);
  DROVER_CHECK(ask(options_, kMigrated, request, kTrialStepPatience));
  return copy_line();
}

std::string TrialJob::why_unprotected() const {
  local::Request request;
  request.mutable_job_details()->set_pid(job_.pid());
  // A process that has just arrived may be unprotected while its files are copied.
  const auto deadline = std::chrono::steady_clock::now() + kProtectedWithin;
  for (;; std::this_thread::sleep_for(kAskAgainAfter)) {
    const auto reply = ask(options_, kMigrated, request);
    if (!reply || reply->jobs().jobs_size() != 1) return "";
    const std::string& why = reply->jobs().jobs(0).unprotected_why();
    if (why.empty() || std::chrono::steady_clock::now() > deadline) return why;
  }
}

Status TrialJob::check_task() const {
  local::Request request;
  request.mutable_list_processes()->set_pid(job_.pid());
  request.mutable_list_processes()->set_report(true);
  for (int execs = 1;; ++execs) {
    DROVER_TRY(const local::Reply reply, ask(options_, kMigrated, request));
    const local::JobReport& report = reply.processes().report();
    if (report.tasks().committed() > 0) return {};
    if (execs == kExecsToCatch)
      return refusal(report.tasks().discards().empty() ? report.no_tasks_why()
                                                       : report.tasks().discards(0).why());
    DROVER_CHECK(copy_line());
  }
}

Status TrialJob::copy_line() const {
  constexpr std::string_view kLine = "mosctl check\n";
  ::send(job_.streams().get(), kLine.data(), kLine.size(), MSG_NOSIGNAL);  // the answer tells
  std::array<char, 512> buffer{};
  const ssize_t size = ::recv(job_.streams().get(), buffer.data(), buffer.size(), 0);
  if (size < 0 && errno == EAGAIN) return unreachable("it does not respond");
  if (size <= 0) return process_gone("it has died");
  const std::string answer(buffer.data(), static_cast<std::size_t>(size));
  if (answer == kLine) return {};
  return unexpected_state("it printed: " + plain_words(answer.substr(0, answer.find('\n'))));
}

Status try_task(const Options& options, const std::string& node) {
  TrialJob job(options);
  DROVER_CHECK(job.start({"--tasks=all", "-r", node, "sh", "-c",
                          R"(while read -r line; do /bin/true; echo "$line"; done)"}));
  return job.check_task();
}

TrialMove try_move(const Options& options, const std::string& node) {
  TrialJob job(options);
  if (const Status started = job.start({"cat"}); !started)
    return {started.error().within("a test process could not be started for it"), ""};
  if (const Status moved = job.move_to(node); !moved)
    return {moved.error().within("a test process could not move there"), ""};
  const std::string unprotected_why = job.why_unprotected();
  if (const Status moved = job.move_to("home"); !moved)
    return {moved.error().within("a test process could not come home from there"), ""};
  return {{}, unprotected_why, try_task(options, node)};
}

}  // namespace

std::vector<TrialMove> try_moves(const Options& options, const std::vector<std::string>& nodes) {
  ::signal(SIGCHLD, SIG_DFL);  // so that a child's pid stays its own
  std::vector<TrialMove> trials(nodes.size());
  std::atomic<std::size_t> next = 0;
  std::vector<std::thread> workers(std::min(kTrialsAtOnce, nodes.size()));
  for (std::thread& worker : workers)
    worker = std::thread([&] {
      for (std::size_t i = next++; i < nodes.size(); i = next++)
        trials[i] = try_move(options, nodes[i]);
    });
  for (std::thread& worker : workers) worker.join();
  return trials;
}

}  // namespace drover::mosctl
