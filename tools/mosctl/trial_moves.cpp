#include "tools/mosctl/trial_moves.h"

#include <fcntl.h>
#include <grp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <csignal>
#include <thread>

#include "common/foreign_words.h"
#include "common/text.h"
#include "migrate/migrated/programs/spawn.h"
#include "tools/mosctl/commands.h"

namespace drover::mosctl {
namespace {

/// The other node can act here as the job's user, so it is one who owns nothing.
constexpr uid_t kNobody = 65534;
constexpr std::chrono::seconds kTrialStepPatience{30};
constexpr std::chrono::seconds kProtectedWithin{2};
constexpr std::chrono::milliseconds kAskAgainAfter{50};
constexpr std::size_t kTrialsAtOnce = 8;
/// Without real-time scheduling, taskd misses a few in a hundred.
constexpr int kExecsToCatch = 5;

/// It is a new program, because our own memory holds the node's keys.
class TrialJob {
 public:
  explicit TrialJob(const Options& options) : options_(options) {}
  TrialJob(const TrialJob&) = delete;
  TrialJob& operator=(const TrialJob&) = delete;
  // Not waited for: a deputy that hangs would keep it from us.
  ~TrialJob() {
    if (pid_ > 0) ::kill(pid_, SIGKILL);
  }

  /// `words`: the arguments of mosrun, for a program that copies lines.
  Status start(std::vector<std::string> words);
  Status check_task() const;
  Status move_to(const std::string& node) const;
  std::string why_unprotected() const;

 private:
  Status copy_line() const;

  const Options& options_;
  pid_t pid_ = 0;
  OwnedFd streams_;
};

Status TrialJob::start(std::vector<std::string> words) {
  DROVER_TRY(const std::string directory, own_program_directory());
  // Opened now: the directory may be closed to that user.
  const OwnedFd mosrun(::open((directory + "/mosrun").c_str(), O_PATH | O_CLOEXEC));
  if (!mosrun) return errno_error(directory + "/mosrun");
  words.insert(words.begin(), {"mosrun", "--run-dir", options_.text("run-dir"), "-l"});
  const std::vector<std::string> variables = {"PATH=/usr/bin:/bin"};
  const std::vector<char*> arguments = exec_pointers(words), environment = exec_pointers(variables);
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) < 0)
    return errno_error("socketpair");
  streams_.reset(ends[0]);
  OwnedFd theirs(ends[1]);
  const timeval patience{kTrialStepPatience.count(), 0};
  ::setsockopt(streams_.get(), SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
  pid_ = ::fork();
  if (pid_ < 0) return errno_error("fork");
  if (pid_ == 0) {
    for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
      ::dup2(theirs.get(), stream);
    // It keeps neither root's terminal nor its files.
    if (::setsid() > 0 && ::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC) == 0 &&
        ::chdir("/") == 0 && ::setgroups(0, nullptr) == 0 && ::setgid(kNobody) == 0 &&
        ::setuid(kNobody) == 0)
      ::fexecve(mosrun.get(), arguments.data(), environment.data());
    ::_exit(127);
  }
  theirs.reset();
  return copy_line();
}

Status TrialJob::move_to(const std::string& node) const {
  local::Request request;
  request.mutable_migrate_job()->set_pid(pid_);
  request.mutable_migrate_job()->set_target(node);
  DROVER_CHECK(ask(options_, kMigrated, request, kTrialStepPatience));
  return copy_line();
}

std::string TrialJob::why_unprotected() const {
  local::Request request;
  request.mutable_job_details()->set_pid(pid_);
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
  request.mutable_list_processes()->set_pid(pid_);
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
  ::send(streams_.get(), kLine.data(), kLine.size(), MSG_NOSIGNAL);  // the answer tells
  std::array<char, 512> buffer{};
  const ssize_t size = ::recv(streams_.get(), buffer.data(), buffer.size(), 0);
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
