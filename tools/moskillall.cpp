// moskillall: ends one's jobs, each with everything that it has started, wherever it runs.
#include <fnmatch.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstring>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "common/config.h"
#include "common/crash_report.h"
#include "common/foreign_words.h"
#include "common/local/client.h"
#include "migrate/process_status.h"
#include "tools/table.h"

namespace drover {
namespace {

/// Jobs may start others while they are being ended: it is looked again, so often at most.
constexpr int kMostRounds = 50;

struct Target {
  pid_t pid = 0;
  uid_t uid = 0;
  std::string name;
  std::string root_name{};  ///< of the program that mosrun started, which may have ended
  pid_t started_by = 0;     ///< its nearest living ancestor, if migrated knows it
  std::vector<std::string> task_programs{};
};

std::optional<int> signal_named(std::string_view name) {
  if (name.starts_with("SIG")) name.remove_prefix(3);
  for (int signal = 1; signal < NSIG; ++signal) {
    const char* known = ::sigabbrev_np(signal);
    if (name == std::to_string(signal) || (known != nullptr && name == known)) return signal;
  }
  return std::nullopt;
}

/// Takes -KILL, -SIGKILL or -9 out of the arguments: kill(1) has it so, options have letters that
/// are small. An error is the word that is no signal.
Result<int> take_signal(std::vector<char*>& arguments) {
  if (arguments.size() < 2 || std::strlen(arguments[1]) < 2 || arguments[1][0] != '-')
    return SIGTERM;
  const std::string word = arguments[1] + 1;
  if (std::strchr("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789", word[0]) == nullptr) return SIGTERM;
  const auto signal = signal_named(word);
  if (!signal) return invalid_input(word + ": no such signal");
  arguments.erase(arguments.begin() + 1);
  return *signal;
}

Result<std::vector<Target>> jobs_here(const Options& options) {
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir")));
  local::Request request;
  request.mutable_list_jobs();
  DROVER_TRY(const auto replies, client.ask(request));
  std::vector<Target> found;
  for (const local::Reply& reply : replies)
    for (const local::Job& job : reply.jobs().jobs())
      if (!job.adopted())
        found.push_back({job.pid(),
                         job.uid(),
                         job.command(),
                         job.root_command(),
                         job.started_by(),
                         {std::from_range, job.task().programs()}});
  return found;
}

/// Those that wait for their turn are to end, too. Without loadd there is no queue.
std::vector<Target> queued_here(const Options& options) {
  std::vector<Target> found;
  auto client = LocalClient::connect(options.text("run-dir"), kLoadd);
  if (!client) return found;
  local::Request request;
  request.mutable_list_queue();
  const auto replies = client->ask(request);
  if (!replies) return found;
  for (const local::Reply& reply : *replies)
    for (const local::Queued& entry : reply.queue().entries()) {
      const std::string program = entry.command().substr(0, entry.command().find(' '));
      const std::string name = program.substr(program.rfind('/') + 1);
      found.push_back({entry.pid(), entry.uid(), name.substr(0, kProgramNameBytes)});
    }
  return found;
}

class Choice {
 public:
  Choice(std::optional<uid_t> user, std::string pattern)
      : user_(user), pattern_(std::move(pattern)) {
    if (pattern_.find_first_of("*?[") == std::string::npos)
      pattern_.resize(std::min(pattern_.size(), kProgramNameBytes));
  }

  /// Of `all`, those that are meant and what these have started.
  std::vector<pid_t> of(const std::vector<Target>& all) const {
    std::map<pid_t, const Target*> by_pid;
    for (const Target& one : all) by_pid[one.pid] = &one;
    std::vector<pid_t> chosen;
    for (const Target& one : all) {
      if (user_ && one.uid != *user_) continue;
      const Target* at = &one;
      // A pid that was given out again since the list was made may close a loop.
      for (std::size_t steps = 0; at != nullptr && !matches(*at); ++steps)
        at = steps < all.size() ? parent_of(*at, by_pid) : nullptr;
      if (at != nullptr) chosen.push_back(one.pid);
    }
    return chosen;
  }

  /// Whether it is a task in which a process that is meant runs.
  bool is_within(const Target& task) const {
    return (!user_ || task.uid == *user_) &&
           std::ranges::any_of(task.task_programs,
                               [this](const std::string& name) { return matches(name); });
  }

 private:
  bool matches(const Target& target) const {
    return matches(target.name) || (!target.root_name.empty() && matches(target.root_name));
  }
  bool matches(const std::string& name) const {
    // The second is the name as the other tools show it.
    return pattern_.empty() || ::fnmatch(pattern_.c_str(), name.c_str(), 0) == 0 ||
           ::fnmatch(pattern_.c_str(), std::string(whole_characters(name)).c_str(), 0) == 0;
  }
  static const Target* parent_of(const Target& target,
                                 const std::map<pid_t, const Target*>& by_pid) {
    if (const auto known = by_pid.find(target.started_by); known != by_pid.end())
      return known->second;
    const auto process = read_process(target.pid);
    const auto parent = process ? by_pid.find(process->parent) : by_pid.end();
    return parent == by_pid.end() ? nullptr : parent->second;
  }

  std::optional<uid_t> user_;
  std::string pattern_;
};

/// The nearest of `ancestors` for that process, which may be itself; or 0.
pid_t ancestor_among(const std::set<pid_t>& ancestors, pid_t pid, const std::vector<Target>& all) {
  for (std::size_t steps = 0; !ancestors.empty() && pid != 0 && steps <= all.size(); ++steps) {
    if (ancestors.contains(pid)) return pid;
    const auto found = std::ranges::find(all, pid, &Target::pid);
    pid = found != all.end() ? found->started_by : 0;
  }
  return 0;
}

/// A process within a task has no pid here, and a signal for it would be lost if the task were
/// discarded. So the task is recalled, and the process gets the signal when its command has started
/// it again.
class Killer {
 public:
  Killer(const Options& options, const Choice& choice, int signal)
      : options_(options), choice_(choice), signal_(signal) {}

  Status run() {
    constexpr std::chrono::milliseconds kBetweenLooks{20};
    const auto deadline = Clock::now() + std::chrono::minutes(2);
    for (int round = 0; round < kMostRounds || !recalled_.empty(); ++round) {
      DROVER_TRY(std::vector<Target> all, jobs_here(options_));
      all.append_range(queued_here(options_));
      const bool has_signaled = signal_chosen(all);
      if (round == 0) recall_tasks(all);
      std::erase_if(recalled_,
                    [&](pid_t pid) { return !std::ranges::contains(all, pid, &Target::pid); });
      if (!recalled_.empty() && Clock::now() > deadline)
        return try_again(std::to_string(*recalled_.begin()) +
                         ": was recalled from its node, and has not started the program again");
      if (!has_signaled && recalled_.empty()) break;
      if (!has_signaled) std::this_thread::sleep_for(kBetweenLooks);
    }
    if (signaled_.size() == 1 && failed_) return process_gone("no matching jobs");
    return failed_;
  }

 private:
  using Clock = std::chrono::steady_clock;

  bool signal_chosen(const std::vector<Target>& all) {
    bool has_signaled = false;
    const std::set<pid_t> recalled = recalled_;
    for (const pid_t pid : choice_.of(all)) {
      const pid_t command = ancestor_among(recalled, pid, all);
      if (signaled_.contains(pid) || (command != 0 && !is_ready(pid))) continue;
      signaled_.insert(pid);
      recalled_.erase(command);
      has_signaled = true;
      if (::kill(pid, signal_) < 0 && errno != ESRCH) failed_ = errno_error(std::to_string(pid));
      // One that is stopped would hear of it only when it goes on; shells do the same.
      if (signal_ == SIGTERM || signal_ == SIGHUP) ::kill(pid, SIGCONT);
    }
    return has_signaled;
  }

  /// A program that has just started again may not have its handler yet. That matters only if the
  /// signal is not meant to end it.
  bool is_ready(pid_t pid) {
    constexpr std::chrono::seconds kStartUp{2};
    if (signal_ == SIGTERM || signal_ == SIGKILL || signal_ == SIGINT) return true;
    return Clock::now() - seen_.try_emplace(pid, Clock::now()).first->second >= kStartUp;
  }

  void recall_tasks(const std::vector<Target>& all) {
    for (const Target& task : all) {
      if (signaled_.contains(task.pid) || !choice_.is_within(task)) continue;
      local::Request request;
      request.mutable_migrate_job()->set_pid(task.pid);
      request.mutable_migrate_job()->set_target("home");
      auto client = LocalClient::connect(options_.text("run-dir"));
      const auto reply = client ? client->ask_one(request) : client.error();
      if (reply)
        recalled_.insert(task.pid);
      else if (::kill(task.pid, 0) == 0)
        failed_ = reply.error().within(std::to_string(task.pid));
    }
  }

  const Options& options_;
  const Choice& choice_;
  int signal_;
  std::set<pid_t> signaled_ = {::getpid()};  // this one may have been started from a job itself
  std::set<pid_t> recalled_;                 // commands that have not started the program again
  std::map<pid_t, Clock::time_point> seen_;
  Status failed_;
};

Result<std::optional<uid_t>> user_of(const Options& options) {
  if (!options.given("user")) return ::geteuid() == 0 ? std::nullopt : std::optional(::geteuid());
  DROVER_TRY(const uid_t uid, user_id(options.text("user")));
  return std::optional(uid);
}

int fail(const Error& error, int status) {
  print_error("moskillall", error);
  return status;
}

int run(int argc, char** argv) {
  std::vector<char*> arguments(argv, argv + argc);
  const auto signal = take_signal(arguments);
  if (!signal) return fail(signal.error(), 2);
  Options options("moskillall", "[-SIGNAL] [options] [NAME]",
                  "Terminate your jobs, or those matching the glob NAME, with their descendants.");
  options
      .add({"user", 'u', OptionKind::kText, "USER", "",
            "only jobs of USER (default for root: all users)"})
      .use("run-dir")
      .operands(0, 1);
  options.parse_or_exit(static_cast<int>(arguments.size()), arguments.data());
  const auto user = user_of(options);
  if (!user) return fail(user.error(), 1);
  const Choice choice(*user, options.operands().empty() ? "" : options.operands()[0]);
  const Status ended = Killer(options, choice, *signal).run();
  return ended ? 0 : fail(ended.error(), 1);
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}
