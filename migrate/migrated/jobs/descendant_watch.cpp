#include "migrate/migrated/jobs/descendant_watch.h"

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <utility>
#include <vector>

#include "common/clock.h"
#include "common/log.h"
#include "common/privileges.h"
#include "migrate/migrated/jobs/job_record.h"
#include "migrate/process_tree.h"

namespace drover {
namespace {

/// What is said about them again and again does not fill the log.
constexpr char kAboutDescendants[] = "processes of jobs";

/// As much of a job as its descendants need, which seldom changes.
std::string encode_for_descendants(const Job& job) {
  Job part;
  part.id = job.id;
  part.pid = job.pid;
  part.start_ticks = job.start_ticks;
  part.uid = job.uid;
  part.where = "home";
  part.options = job.options;
  part.root = job.root;
  return encode_job(part);
}

}  // namespace

DescendantWatch::DescendantWatch(EventLoop& loop, JobRegistry& jobs, RecordStore& records)
    : loop_(loop), jobs_(jobs), records_(records) {
  if (is_personal_daemon()) return;
  const auto listen = [this]() -> Status {
    DROVER_TRY(auto events, ProcessEvents::open());
    DROVER_TRY(watch_, loop_.watch(events->fd(), EPOLLIN, [this](std::uint32_t) {
      take_events();
      pause();
    }));
    events_ = std::move(events);
    events_->record(false);
    return {};
  };
  if (const Status listens = listen(); !listens)
    log_warn(
        "{}: falling back to scanning for the descendants of jobs, which misses a process whose "
        "parent exits immediately",
        listens.error().message());
}

void DescendantWatch::start() {
  if (timer_.active()) return;
  if (events_) events_->record(true);
  timer_ = loop_.every(kScan, [this] { tend(); });
  if (!events_) pause_ = loop_.after(kLeastScanPause, [this] { scan_instead_of_events(); });
}

void DescendantWatch::scan_instead_of_events() {
  const std::int64_t began_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
  sweep();
  scan();
  if (!timer_.active()) return;
  const std::chrono::nanoseconds used(now_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns);
  pause_ = loop_.after(scan_pause_after(used), [this] { scan_instead_of_events(); });
}

void DescendantWatch::catch_up() { take_events(); }

void DescendantWatch::catch_up_with(pid_t pid) {
  constexpr std::size_t kMostGenerations = 256;
  take_events();
  if (events_) return;
  std::vector<ProcessGlance> line;
  for (auto process = glance_at_process(pid); process && line.size() < kMostGenerations;
       process = glance_at_process(process->parent)) {
    line.insert(line.begin(), *process);
    if (jobs_.lineage().find(process->pid, process->start_ticks) != nullptr) break;
  }
  take_glances(line);
}

void DescendantWatch::refresh() {
  take_events();
  sweep();
  if (!events_) scan();
}

void DescendantWatch::await_start(std::uint64_t after, std::function<void(std::uint64_t)> answer) {
  tell_starts();
  if (after != awaited_) return answer(awaited_);
  waiting_.push_back(std::move(answer));
  if (waiting_.size() <= kMostWaiting) return;
  const auto first = std::move(waiting_.front());
  waiting_.pop_front();
  first(awaited_);
}

void DescendantWatch::resume() {
  written_ = records_.all();
  for (const auto& [id, text] : written_) {
    record::Descendants in;
    auto written = in.ParseFromString(text) ? decode_job(in.job()) : malformed("malformed");
    if (!written) {
      log_warn("record dropped: {}: not a record of a job's descendants", id);
      continue;
    }
    std::shared_ptr<const Job> job = jobs_.find(id);
    if (!job) job = std::make_shared<Job>(*std::move(written));
    if (!job->root) continue;
    for (const record::Descendants::Process& one : in.processes())
      if (const auto process = read_process(one.pid());
          process && process->start_ticks <= one.start_ticks())
        jobs_.lineage().restore(*process, job);
  }
  if (!jobs_.lineage().empty()) start();
  scan();
  write_down();
}

void DescendantWatch::write_down() {
  const Lineage& lineage = jobs_.lineage();
  std::map<std::string, record::Descendants> by_job;
  for (const Lineage::Member* member : lineage.present()) {
    if (member->has_record()) continue;
    const Job& job = *lineage.job_of(*member);
    record::Descendants& out = by_job[job.id];
    if (out.job().empty()) out.set_job(encode_for_descendants(job));
    record::Descendants::Process& process = *out.add_processes();
    process.set_pid(member->pid);
    process.set_start_ticks(member->start_ticks);
  }
  std::erase_if(written_, [&](const auto& entry) {
    if (by_job.contains(entry.first)) return false;
    records_.remove(entry.first);
    return true;
  });
  for (const auto& [id, out] : by_job) {
    std::string text = out.SerializeAsString();
    if (text == written_[id]) continue;
    if (const Status kept = records_.put(id, text); kept)
      written_[id] = std::move(text);
    else
      log_warn_about(kAboutDescendants,
                     "cannot save a job's orphans, so a restart will lose track of them: {}",
                     kept.error().message());
  }
}

/// False if there were none.
bool DescendantWatch::take_events() {
  if (!events_) return false;
  const ProcessEvents::Batch batch = events_->take();
  jobs_.lineage().apply(batch.events);
  execs_.take(batch.events);
  if (batch.lost) {
    log_warn_about(kAboutDescendants, "process events were lost; rescanning jobs");
    scan();
  }
  tell_starts();
  return !batch.events.empty();
}

void DescendantWatch::pause() {
  events_->wake(false);
  pause_for(kFirstPause);
}

void DescendantWatch::pause_for(std::chrono::milliseconds length) {
  pause_ = loop_.after(length, [this, length] { end_pause(length); });
}

void DescendantWatch::end_pause(std::chrono::milliseconds length) {
  if (take_events())
    return pause_for(execs_.expects_more() ? kFirstPause : std::min(2 * length, kLongestPause));
  events_->wake(true);
  if (take_events()) pause();  // what has come just before that wakes nobody
}

void DescendantWatch::scan() {
  Lineage& lineage = jobs_.lineage();
  std::vector<pid_t> pids;
  for (const Lineage::Member* member : lineage.present()) pids.push_back(member->pid);
  take_glances(glance_at_trees(std::move(pids)));
  periods_unscanned_ = 0;
  examine_new();
}

void DescendantWatch::take_glances(std::span<const ProcessGlance> processes) {
  Lineage& lineage = jobs_.lineage();
  lineage.scan(processes);
  if (events_) return;
  std::vector<ProcessEvent> seen;
  const std::int64_t now = now_ns(CLOCK_REALTIME);
  for (const ProcessGlance& process : processes) {
    const Lineage::Member* const member = lineage.find(process.pid, process.start_ticks);
    if (member == nullptr) continue;
    if (process.has_executed && (!member->has_executed || member->command != process.command))
      seen.push_back({ProcessEvent::Kind::kExec, process.pid, 0, now, process.command});
    if (process.has_exited && member->ended_ns == 0)
      seen.push_back({ProcessEvent::Kind::kExit, process.pid, 0, now, ""});
  }
  lineage.apply(seen);
  execs_.take(seen);
}

void DescendantWatch::examine_new() {
  Lineage& lineage = jobs_.lineage();
  for (const Lineage::Member* member : lineage.present())
    if (!member->examined)
      if (const auto process = read_process(member->pid)) lineage.examine(*process);
  tell_starts();
}

void DescendantWatch::sweep() {
  jobs_.lineage().sweep([](pid_t pid) { return ::kill(pid, 0) == 0 || errno != ESRCH; });
}

void DescendantWatch::tend() {
  take_events();
  if (events_) events_->follow_cpus();
  sweep();
  // Beside the events a scan is only a safeguard, which is not to cost more for more processes.
  constexpr std::size_t kScannedPerPeriod = 16;
  if (++periods_unscanned_ * kScannedPerPeriod >= jobs_.lineage().present().size())
    scan();
  else
    examine_new();
  write_down();
  if (!jobs_.lineage().empty()) return;
  if (events_) events_->record(false);
  timer_.reset();
}

void DescendantWatch::tell_starts() {
  if (awaited_ == jobs_.lineage().starts()) return;
  awaited_ = jobs_.lineage().starts();
  for (const auto& answer : std::exchange(waiting_, {})) answer(awaited_);
}

}  // namespace drover
