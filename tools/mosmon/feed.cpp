#include "tools/mosmon/feed.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <ctime>

#include "common/clock.h"
#include "common/crash_report.h"
#include "common/local/vm_status.h"
#include "migrate/process_status.h"

namespace drover::mosmon {
namespace {

std::uint64_t ticks_per_second() { return static_cast<std::uint64_t>(::sysconf(_SC_CLK_TCK)); }

/// The present, as the start of a process is counted.
std::uint64_t ticks_since_boot() {
  return static_cast<std::uint64_t>(now_ns(CLOCK_BOOTTIME)) / (1'000'000'000 / ticks_per_second());
}

}  // namespace

Report Feed::ask(bool with_jobs) {
  Report report;
  local::Request request;
  request.mutable_list_nodes();
  if (const auto replies = ask(loadd_, kLoadd, request)) {
    local::NodeList& all = report.nodes.emplace();
    for (const local::Reply& reply : *replies) all.MergeFrom(reply.nodes());
  } else {
    report.loadd_trouble = replies.error().message();
  }

  request.mutable_list_moves()->set_after_id(last_move_);
  request.mutable_list_moves()->set_most(kMostMoves);
  if (const auto replies = ask(migrated_, kMigrated, request)) {
    for (const local::Reply& reply : *replies)
      report.moves.insert(report.moves.end(), reply.moves().moves().begin(),
                          reply.moves().moves().end());
    std::reverse(report.moves.begin(), report.moves.end());
    if (!report.moves.empty()) last_move_ = report.moves.back().id();
    if (with_jobs) ask_jobs(report);
  } else {
    report.migrated_trouble = replies.error().message();
  }
  report.vms = read_vm_status(run_dir_);
  report.when = std::chrono::system_clock::now();
  return report;
}

void Feed::ask_jobs(Report& report) {
  local::Request request;
  request.mutable_list_jobs();
  const std::uint64_t asked_ticks = ticks_since_boot();
  const auto replies = ask(migrated_, kMigrated, request);
  if (!replies) {
    report.migrated_trouble = replies.error().message();
    return;
  }
  const WallTime now = std::chrono::system_clock::now();
  std::vector<ToldJob>& jobs = report.jobs.emplace();
  std::vector<pid_t> pids;
  for (const local::Reply& reply : *replies)
    for (const local::Job& job : reply.jobs().jobs()) {
      ToldJob told{job, {}};
      if (const auto process = read_process(job.pid())) {
        // It may have got the pid of the job. If it is the job, the next report has it.
        if (process->start_ticks > asked_ticks) continue;
        told.start_ticks = process->start_ticks;
        told.started =
            now - std::chrono::seconds((asked_ticks - told.start_ticks) / ticks_per_second());
      }
      jobs.push_back(std::move(told));
      pids.push_back(job.pid());
    }
  std::vector<Arguments> arguments = arguments_.read(pids);
  for (std::size_t i = 0; i < jobs.size(); ++i) jobs[i].arguments = std::move(arguments[i]);
}

Result<std::vector<local::Reply>> Feed::ask(std::optional<LocalClient>& client, const char* daemon,
                                            const local::Request& request) {
  if (!client) {
    DROVER_TRY(client, LocalClient::connect_to_read(run_dir_, daemon));
  }
  auto replies = client->ask(request, kPatience);
  // A late answer would be taken for that to the next question.
  if (!replies) client.reset();
  return replies;
}

Result<std::unique_ptr<Watcher>> Watcher::start(Feed feed, std::chrono::milliseconds period) {
  OwnedFd ready(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!ready) return errno_error("eventfd");
  return std::unique_ptr<Watcher>(new Watcher(std::move(ready), std::move(feed), period));
}

Watcher::Watcher(OwnedFd ready, Feed feed, std::chrono::milliseconds period)
    : ready_(std::move(ready)), feed_(std::move(feed)), period_(period) {
  // Signals are for the thread that has the screen: a change of its size ends that one's waiting.
  const sigset_t all = all_signals_but_faults();
  sigset_t before;
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void Watcher::follow_jobs(bool follow) {
  const std::lock_guard lock(mutex_);
  if (with_jobs_ == follow) return;
  with_jobs_ = follow;
  if (follow) wake_.notify_all();
}

std::vector<Report> Watcher::take() {
  const std::lock_guard lock(mutex_);
  std::uint64_t count = 0;
  [[maybe_unused]] const ssize_t n = ::read(ready_.get(), &count, sizeof count);
  return std::exchange(reports_, {});
}

void Watcher::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (!stop.stop_requested()) {
    const bool with_jobs = with_jobs_;
    lock.unlock();
    Report report = feed_.ask(with_jobs);
    lock.lock();
    reports_.push_back(std::move(report));
    const std::uint64_t one = 1;
    [[maybe_unused]] const ssize_t n = ::write(ready_.get(), &one, sizeof one);
    wake_.wait_for(lock, stop, period_, [&] { return with_jobs_ && !with_jobs; });
  }
}

}  // namespace drover::mosmon
