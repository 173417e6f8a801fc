#include "migrate/migrated/requests/job_listing.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "common/foreign_address.h"
#include "common/placement/script_key.h"
#include "migrate/memory_limits.h"
#include "migrate/migrated/moves/move_rules.h"
#include "migrate/move_trace.h"

namespace drover {
namespace {

constexpr int kJobsInOneReply = 64;
/// Of a packet; the rest is for what the message has around its jobs.
constexpr std::size_t kRoomInPacket = kMaxPacketBytes - 1024;
constexpr std::size_t kJobHead = 8;
constexpr std::chrono::milliseconds kLongestLately = JobRegistry::kRemembered;

LocalServer::Replies in_packets(const std::vector<local::Job>& jobs) {
  LocalServer::Replies replies(1);
  replies.back().mutable_jobs();
  std::size_t size = 0;
  for (const local::Job& job : jobs) {
    const std::size_t more = job.ByteSizeLong() + kJobHead;
    if (replies.back().jobs().jobs_size() >= kJobsInOneReply || size + more > kRoomInPacket) {
      replies.emplace_back().mutable_jobs();
      size = 0;
    }
    size += more;
    *replies.back().mutable_jobs()->add_jobs() = job;
  }
  return replies;
}

JobStatus listed_status(const Job& job, const ProcessStatus* process, const std::string& home) {
  if (job.deputy_killed_at && (job.away() || job.moving())) return JobStatus::kHeld;
  if (job.body_lost && job.away()) return JobStatus::kResuming;
  if (job.is_in_recovery(home) && (job.recovering || job.waiting.empty()))
    return JobStatus::kRecovering;
  if (job.silent && job.away()) return JobStatus::kHeld;
  if (job.stopped && job.away()) return JobStatus::kStopped;
  if (!job.waiting.empty() && job.away()) return JobStatus::kWaiting;
  if (job.state == JobState::kHome && process != nullptr && process->state == 'T')
    return JobStatus::kStopped;
  return status_of(job.state);
}

/// A process at home that has no record of its own.
Job never_moved(const ProcessStatus& process, const JobOptions& options,
                std::shared_ptr<JobRoot> root, const std::string& home) {
  Job job;
  job.pid = process.pid;
  job.start_ticks = process.start_ticks;
  job.uid = process.owner();
  job.command = process.command;
  job.options = options;
  job.root = std::move(root);
  job.where = home;
  return job;
}

void describe_protection(const Job& job, const DaemonSettings& settings, local::Job& out) {
  out.set_is_protected(job.is_protected);
  out.set_unprotected_why(why_unprotected(job, settings));
  out.set_recoveries(job.before.recoveries + job.now.recoveries);
  out.set_snapshots(job.before.snapshots + job.now.snapshots);
  out.set_lost(job.loss_noted);
}

/// At least 1.
std::uint64_t milliseconds_since(EventLoop::Clock::time_point when) {
  const auto passed =
      std::chrono::duration_cast<std::chrono::milliseconds>(EventLoop::Clock::now() - when);
  return static_cast<std::uint64_t>(std::max<std::int64_t>(passed.count(), 1));
}

void describe_wait(const Lineage::Member& member, local::Job& out) {
  out.set_waits_code(std::string(reason_name(member.waits_for())));
  out.set_expected_bytes(member.wait.expected_bytes);
}

/// To loadd a process that waits is still at home, or held for a task.
void show_waiting(std::vector<local::Job>& jobs) {
  for (local::Job& job : jobs)
    if (!job.waits_code().empty() && job_status_named(job.state()) != JobStatus::kLeaving &&
        job_status_named(job.state()) != JobStatus::kStopped)
      job.set_state(std::string(job_status_name(JobStatus::kWaiting)));
}

/// Of a forked process. Each page that it has made its own took a fault. With huge pages it took
/// fewer, so the parent's size is a bound too. smaps would tell, but takes 10 ms for a gigabyte.
std::uint64_t inherited_by(const ProcessStatus& process) {
  constexpr std::uint64_t kLeastBytes = 4 << 20;
  const std::uint64_t anonymous =
      process.rss_bytes - std::min(process.rss_bytes, process.rss_file_bytes);
  const std::uint64_t own = process.minor_faults * kPageSize;
  if (anonymous < own + kLeastBytes) return 0;
  return std::min(anonymous - own, anonymous_memory_of(process.parent));
}

}  // namespace

Result<LocalServer::Replies> JobListing::list_jobs(const PeerCredentials& who,
                                                   const local::ListJobs& request) {
  descendants_.refresh();
  if (request.started()) return in_packets(without_record(who, false));
  std::vector<local::Job> visible;
  const std::chrono::milliseconds lately(
      std::min<std::uint64_t>(request.ended_within_ms(), kLongestLately.count()));
  for (const JobPtr& job : jobs_.ended_since(EventLoop::Clock::now() - lately))
    if (job->state == JobState::kEnded && permissions_.may_see_job(who, job->uid))
      visible.push_back(describe(*job, nullptr));
  const auto jobs = request.ended() ? jobs_.ended(EventLoop::Clock::now()) : jobs_.jobs();
  for (const JobPtr& job : jobs)
    if (permissions_.may_see_job(who, job->uid)) {
      visible.push_back(describe(*job));
      job->last_cpu_home_ns = visible.back().cpu_home_ns();
      job->command = visible.back().command();  // since mosrun has executed the program
    }
  if (!request.ended())
    for (local::Job& job :
         without_record(who, !settings_.adopt.empty() && !request.without_adoptable()))
      visible.push_back(std::move(job));
  if (permissions_.caller(who) != Caller::kLoadd) show_waiting(visible);
  return in_packets(visible);
}

Result<LocalServer::Replies> JobListing::job_details(const PeerCredentials& who, pid_t pid) {
  const auto known = resolver_.attributes_of(pid);
  const std::optional<uid_t> owner = known ? std::optional(known->owner) : std::nullopt;
  DROVER_CHECK(permissions_.check_process(who, Verb::kSeeJob, pid, owner));
  if (!known) return known.error();
  DROVER_TRY(const ProcessStatus process, read_process(pid));
  const JobPtr own = jobs_.find_process(process);
  const Job job = own ? *own : never_moved(process, known->options, known->root, settings_.node);
  local::Job described = describe(job);
  if (const auto progress = moves_.progress(job)) *described.mutable_progress() = *progress;
  for (const Why& why : reasons_to_stay(job, settings_, tasks_.holds(process))) {
    described.add_reasons(why.words);
    described.add_reason_codes(why.code());
  }
  std::vector<local::Job> one{described};
  show_waiting(one);
  return in_packets(one);
}

void JobListing::await_start(const PeerCredentials& who, const local::AwaitStart& request,
                             LocalServer::Answer answer) {
  if (const Status may = permissions_.check(who, Verb::kAwaitStart); !may)
    return answer(may.error());
  descendants_.await_start(request.after(), [answer = std::move(answer)](std::uint64_t count) {
    LocalServer::Replies replies(1);
    replies.back().mutable_starts()->set_count(count);
    answer(std::move(replies));
  });
}

void JobListing::await_exec(const PeerCredentials& who, const local::AwaitExec& request,
                            LocalServer::Answer answer) {
  if (const Status may = permissions_.check(who, Verb::kAwaitStart); !may)
    return answer(may.error());
  std::set<ExecWatch::Program> programs;
  for (const auto& program : request.programs()) programs.emplace(program.uid(), program.command());
  const auto tell = [this, answer = std::move(answer)](const std::vector<pid_t>& pids) {
    std::vector<local::Job> executed;
    for (const pid_t pid : pids)
      if (auto job = describe_member(pid)) executed.push_back(*std::move(job));
    LocalServer::Replies replies = in_packets(executed);
    if (const auto tasks = tasks_.running().by_node(); !tasks.empty())
      replies.emplace_back().mutable_jobs()->mutable_tasks()->insert(tasks.begin(), tasks.end());
    answer(std::move(replies));
  };
  descendants_.execs().await(std::move(programs), tell);
}

/// Nothing if it has ended, or is not a process of its job's user.
std::optional<local::Job> JobListing::describe_member(pid_t pid) const {
  const auto process = read_process(pid);
  const auto* member = process ? jobs_.lineage().find(pid, process->start_ticks) : nullptr;
  if (member == nullptr || process->state == 'Z') return std::nullopt;
  const Job& job = *jobs_.lineage().job_of(*member);
  if (process->owner() != job.uid) return std::nullopt;
  if (member->has_record()) return describe(job, &*process);
  return describe(never_moved(*process, job.options, job.root, settings_.node), &*process);
}

local::Job JobListing::describe(const Job& job) const {
  const auto found = sleepers_.read(job.pid);
  const bool is_there = found && found->start_ticks == job.start_ticks;
  return describe(job, is_there ? &*found : nullptr);
}

/// `process`: as it is now, if it is there.
local::Job JobListing::describe(const Job& job, const ProcessStatus* process) const {
  local::Job out;
  out.set_job(job.id);
  out.set_pid(job.pid);
  out.set_uid(job.uid);
  out.set_home(settings_.node);
  out.set_where(job.where);
  out.set_state(std::string(job_status_name(listed_status(job, process, settings_.node))));
  out.set_keep_memory(job.options.keep_memory);
  out.set_kept(job.kept && !job.body_lost);
  out.set_kept_why_not(job.kept_why_not);
  describe_protection(job, settings_, out);
  out.set_moves(job.moves);
  out.set_epoch(job.body_epoch);
  out.set_calls_per_second(job.calls_per_second);
  out.set_never_automatic(job.options.never_automatic);
  out.set_memory_bytes(job.options.memory_bytes);
  out.set_cpus(job.options.cpus);
  out.set_adopted(job.options.adopted);
  out.set_run_on(job.options.run_on);
  out.set_best(job.options.best);
  out.set_synchronous(job.options.synchronous);
  for (const std::string& node : job.options.only_nodes) out.add_only_nodes(node);
  if (job.last_move != EventLoop::Clock::time_point{})
    out.set_since_move_ms(milliseconds_since(job.last_move));
  if (job.root) {
    out.set_root_job(job.root->id);
    out.set_root_pid(job.root->pid);
    out.set_root_command(job.root->command);
  }
  if (const auto* member = process ? jobs_.lineage().find(job.pid, job.start_ticks) : nullptr)
    out.set_started_by(jobs_.lineage().living_ancestor(*member));
  if (const auto checkpointed = job.root ? checkpointed_.of_root(*job.root) : nullptr) {
    out.set_checkpoint_dir(checkpointed->plan.directory());
    out.set_checkpoint_pid(checkpointed->pid);
    out.set_checkpoint_ms(checkpointed->taken_ms);
    out.set_checkpoint_error(checkpointed->error);
  }
  out.set_going_back(returns_.going_back(job));
  const Why refusal = job.waiting.empty() ? job.last_refusal : Why(Reason::kNoMemory, job.waiting);
  out.set_last_refusal(refusal.words);
  out.set_last_refusal_code(refusal.code());
  out.set_wait_status(job.wait_status);
  out.set_command(job.command);
  out.set_cpu_home_ns(job.last_cpu_home_ns);
  const JobCounters counters = job.counters();
  if (process != nullptr) {
    out.set_command(process->command);
    out.set_threads(process->threads);
    out.set_cpu_home_ns(job.used_at_home_ns(process->cpu_ns));
    out.set_rss_bytes(process->rss_bytes);
  }
  const auto* member = process ? jobs_.lineage().find(job.pid, job.start_ticks) : nullptr;
  if (member != nullptr) describe_wait(*member, out);
  if (process != nullptr && job.state == JobState::kHome) {
    describe_task(*process, out);
    if (job_status_named(out.state()) != JobStatus::kTask) out.set_script(script_of(*process));
    out.set_runnable(process->state == 'R' || !out.waits_code().empty());
    out.set_cpu_system_ns(process->system_ns);
    out.set_minor_faults(process->minor_faults);
    out.set_rss_file_bytes(process->rss_file_bytes);
    if (member != nullptr && !member->has_executed) out.set_inherited_bytes(inherited_by(*process));
    out.set_library_bytes(process->library_bytes);
    // Of a set-user-ID program the kernel would not tell the job's user (proc(5)).
    if (process->cpu_ns > 0 && process->dumpable) {
      const Transfers transfers = sleepers_.transfers(job.pid);
      out.set_reads_and_writes(transfers.calls);
      out.set_transferred_bytes(transfers.bytes);
      out.set_slow_file(sleepers_.slow_file(job.pid, transfers));
    }
  }
  out.set_cpu_level(number_of(job.options.cpu_level));
  for (std::string& node : returns_.unfit_nodes(job, out.command()))
    out.add_unfit_nodes(std::move(node));
  out.set_deputy_cpu_ns(counters.deputy_cpu_ns);
  out.set_link_bytes(job.now.link_bytes);
  if (job.away()) out.set_rss_bytes(job.away_rss_bytes);
  out.set_failed_moves(counters.failed_moves);
  out.set_cpu_away_ns(counters.remote_cpu_ns);
  out.set_away_ns(counters.away_ns);
  for (const auto& [number, call] : counters.calls) {
    local::CallCount& count = *out.add_calls();
    count.set_number(number);
    count.set_served(call.served);
    count.set_forced_home(call.forced_home);
    count.set_answered_away(call.answered_away);
  }
  return out;
}

/// The arguments are read once for each exec, since a child inherits the result.
std::uint64_t JobListing::script_of(const ProcessStatus& process) const {
  const auto* const member = jobs_.lineage().find(process.pid, process.start_ticks);
  if (member == nullptr) return 0;
  if (member->script == 0 && process.dumpable && is_interpreter(process.command)) {
    jobs_.lineage().note_script(
        process.pid, script_key(process.command, arguments_.read({&process.pid, 1}).front()));
    if (log_enabled(LogLevel::kDebug))
      log_exceptions(fmt::format("process {}", process.pid), exceptions::kInterpreter.bit);
  }
  return member->script;
}

void JobListing::describe_task(const ProcessStatus& process, local::Job& out) const {
  const auto* const member = jobs_.lineage().find(process.pid, process.start_ticks);
  const bool is_task = member != nullptr && member->is_task();
  if (is_task || tasks_.holds(process))
    out.set_state(std::string(job_status_name(JobStatus::kTask)));
  if (const local::TaskUse* const use = tasks_.running().use_of(process.pid))
    *out.mutable_task() = *use;
  out.set_is_brief(tasks_.is_brief(process));
  if (is_task)
    out.set_where(member->tasks.back().node());
  else if (member != nullptr && !member->tasks.empty())
    out.set_discarded_why(member->tasks.back().why());
}

/// Processes that have never moved, and so have no record: those that jobs have started, and, for
/// loadd, those that may be adopted. loadd asks every second: without rules of `adopt` only jobs
/// are looked at, and what they have started.
std::vector<local::Job> JobListing::without_record(const PeerCredentials& who, bool adopting) {
  std::vector<local::Job> found;
  const auto visible = [&](const Job& job) { return permissions_.may_see_job(who, job.uid); };
  const auto read = [this](pid_t pid) { return sleepers_.read(pid); };
  for (const auto& [process, ancestor] : jobs_.descendants(visible, read))
    found.push_back(describe(
        never_moved(process, ancestor->options, ancestor->root, settings_.node), &process));
  if (!adopting || permissions_.caller(who) != Caller::kLoadd) return found;
  std::set<pid_t> known;
  for (const JobPtr& job : jobs_.jobs()) known.insert(job->pid);
  for (const local::Job& job : found) known.insert(job.pid());
  for (const pid_t pid : candidates_.find(settings_.adopt)) {
    const auto process = known.contains(pid) ? std::nullopt : resolver_.adoptable(pid);
    if (!process) continue;
    candidates_.keep(pid);
    found.push_back(
        describe(never_moved(*process, {.adopted = true}, nullptr, settings_.node), &*process));
  }
  return found;
}

}  // namespace drover
