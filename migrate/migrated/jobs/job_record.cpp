#include "migrate/migrated/jobs/job_record.h"

#include "common/names.h"
#include "migrate/migrated/peers/job_id.h"

namespace drover {
namespace {

record::Counters to_record(const JobCounters& counters) {
  record::Counters out;
  for (const auto& [number, call] : counters.calls) {
    record::CallCount& count = *out.add_calls();
    count.set_number(number);
    count.set_served(call.served);
    count.set_forced_home(call.forced_home);
    count.set_answered_away(call.answered_away);
  }
  out.set_failed_moves(counters.failed_moves);
  out.set_away_ns(counters.away_ns);
  out.set_remote_cpu_ns(counters.remote_cpu_ns);
  out.set_charged_cpu_ns(counters.charged_cpu_ns);
  out.set_recoveries(counters.recoveries);
  out.set_snapshots(counters.snapshots);
  return out;
}

JobCounters from_record(const record::Counters& in) {
  JobCounters counters;
  for (const record::CallCount& count : in.calls())
    counters.calls[count.number()] = {count.served(), count.forced_home(), count.answered_away()};
  counters.failed_moves = in.failed_moves();
  counters.away_ns = in.away_ns();
  counters.remote_cpu_ns = in.remote_cpu_ns();
  counters.charged_cpu_ns = in.charged_cpu_ns();
  counters.recoveries = in.recoveries();
  counters.snapshots = in.snapshots();
  return counters;
}

bool is_job_state(std::uint32_t state) {
  return state <= static_cast<std::uint32_t>(JobState::kEnded);
}

}  // namespace

std::string encode_job(const Job& job) {
  record::Job out;
  out.set_id(job.id);
  out.set_pid(job.pid);
  out.set_start_ticks(job.start_ticks);
  out.set_uid(job.uid);
  out.set_gid(job.gid);
  out.set_command(job.command);
  out.set_never_automatic(job.options.never_automatic);
  out.set_on_loss(static_cast<std::uint32_t>(job.options.on_loss));
  out.set_memory_bytes(job.options.memory_bytes);
  out.set_keep_memory(job.options.keep_memory);
  out.set_synchronous(job.options.synchronous);
  out.set_protect(static_cast<std::uint32_t>(job.options.protect));
  out.set_stderr_file(job.options.standard_error.file);
  out.set_stderr_is_output_too(job.options.standard_error.is_output_too);
  out.set_home_for_protection(job.home_for_protection);
  out.set_cpu_level(number_of(job.options.cpu_level));
  for (const std::string& node : job.options.only_nodes) out.add_only_nodes(node);
  out.set_adopted(job.options.adopted);
  out.set_run_on(job.options.run_on);
  out.set_tasks(static_cast<std::uint32_t>(job.options.tasks));
  out.set_tasks_on(job.options.tasks_on);
  out.set_best(job.options.best);
  out.set_cpus(job.options.cpus);
  out.set_is_wide(job.options.is_wide);
  out.set_last_move_ns(std::chrono::nanoseconds(job.last_move.time_since_epoch()).count());
  out.set_start_on(job.start_on);
  out.set_goes_back(job.goes_back);
  out.set_state(static_cast<std::uint32_t>(job.state));
  out.set_where(job.where);
  out.set_epoch(job.epoch);
  out.set_body_epoch(job.body_epoch);
  out.set_moves(job.moves);
  out.set_moves_before(job.moves_before);
  out.set_last_refusal(job.last_refusal.words);
  out.set_last_refusal_code(job.last_refusal.code());
  out.set_away_rss_bytes(job.away_rss_bytes);
  *out.mutable_before() = to_record(job.before);
  *out.mutable_now() = to_record(job.now);
  out.set_lease_ms(static_cast<std::uint32_t>(job.lease.count()));
  if (job.root) {
    out.set_root_id(job.root->id);
    out.set_root_pid(job.root->pid);
    out.set_root_command(job.root->command);
    for (const std::string& id : job.root->outer_ids) out.add_outer_ids(id);
    out.set_lost_on(job.root->lost_on);
    out.set_loss_awaits_restart(job.root->loss_awaits_restart);
  }
  if (job.deputy) *out.mutable_deputy() = to_record(*job.deputy);
  return out.SerializeAsString();
}

Result<Job> decode_job(std::string_view text) {
  record::Job in;
  if (!in.ParseFromArray(text.data(), static_cast<int>(text.size())) || !valid_job_id(in.id()) ||
      in.pid() <= 0 || !is_job_state(in.state()) || !valid_name(in.where()))
    return malformed("not a job record");
  Job job;
  job.id = in.id();
  job.pid = in.pid();
  job.start_ticks = in.start_ticks();
  job.uid = in.uid();
  job.gid = in.gid();
  job.command = in.command();
  const bool is_known = in.on_loss() <= static_cast<std::uint32_t>(OnLoss::kWait);
  job.options = {in.never_automatic(),
                 in.memory_bytes(),
                 is_known ? static_cast<OnLoss>(in.on_loss()) : OnLoss::kHold,
                 in.keep_memory(),
                 {in.only_nodes().begin(), in.only_nodes().end()},
                 in.adopted(),
                 in.run_on(),
                 in.best(),
                 in.synchronous(),
                 cpu_level_numbered(in.cpu_level())};
  if (in.protect() <= static_cast<std::uint32_t>(ProtectMode::kRequire))
    job.options.protect = static_cast<ProtectMode>(in.protect());
  if (in.tasks() <= static_cast<std::uint32_t>(TaskMode::kAll))
    job.options.tasks = static_cast<TaskMode>(in.tasks());
  job.options.tasks_on = in.tasks_on();
  job.options.standard_error = {in.stderr_file(), in.stderr_is_output_too()};
  job.home_for_protection = in.home_for_protection();
  job.last_move =
      std::chrono::steady_clock::time_point(std::chrono::nanoseconds(in.last_move_ns()));
  job.start_on = in.start_on();
  job.goes_back = in.goes_back();
  job.options.cpus = in.cpus();
  job.options.is_wide = in.is_wide();
  job.state = static_cast<JobState>(in.state());
  job.where = in.where();
  job.epoch = in.epoch();
  job.body_epoch = in.body_epoch();
  job.moves = in.moves();
  job.moves_before = in.moves_before();
  if (!in.last_refusal().empty())
    job.last_refusal = {
        in.last_refusal_code().empty() ? Reason::kMoveFailed : reason_named(in.last_refusal_code()),
        in.last_refusal()};
  job.away_rss_bytes = in.away_rss_bytes();
  job.before = from_record(in.before());
  job.now = from_record(in.now());
  job.lease = std::chrono::milliseconds(in.lease_ms());
  if (valid_job_id(in.root_id())) {
    job.root =
        std::make_shared<JobRoot>(JobRoot{in.root_id(), in.root_pid(), job.uid, in.root_command()});
    job.root->outer_ids.assign(in.outer_ids().begin(), in.outer_ids().end());
    job.root->lost_on = in.lost_on();
    job.root->loss_awaits_restart = in.loss_awaits_restart();
  }
  if (in.has_deputy()) job.deputy = from_record(in.deputy());
  return job;
}

record::Program to_record(const ProgramIdentity& identity) {
  record::Program out;
  out.set_pid(identity.pid);
  out.set_start_ticks(identity.start_ticks);
  out.set_socket_inode(identity.socket_inode);
  out.set_socket_cookie(identity.socket_cookie);
  return out;
}

ProgramIdentity from_record(const record::Program& program) {
  return {program.pid(), program.start_ticks(), program.socket_inode(), program.socket_cookie()};
}

}  // namespace drover
