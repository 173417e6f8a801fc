#include "migrate/migrated/requests/checkpoint_requests.h"

#include <algorithm>
#include <utility>

#include "common/foreign_words.h"
#include "common/local/messages.h"
#include "common/privileges.h"
#include "migrate/checkpoint/rights/namespaces.h"

namespace drover {
namespace {

constexpr char kNeedsInstalled[] = "checkpoints need root, and so an installed Drover";

}  // namespace

Result<LocalServer::Replies> CheckpointRequests::prepare(const PeerCredentials& who,
                                                         const local::PrepareCheckpoints& request) {
  DROVER_CHECK(check_verb(permissions_.caller(who, who.uid), Verb::kRegisterJob));
  if (is_personal_daemon()) return refusal(kNeedsInstalled);
  // A checkpointer of root's has all of migrated's capabilities.
  if (who.uid == 0 && !context_.settings.allow_root_jobs)
    return refusal("root's jobs have no checkpoints on this node (allow-root-jobs)");
  LocalServer::Replies replies(1);
  local::CheckpointSetting& setting = *replies.back().mutable_checkpoint_setting();
  DROVER_TRY(*setting.mutable_criu(), checkpoints_.criu());
  setting.set_cpu(to_field(context_.cpus.own().encode()));
  setting.set_in_use(checkpointed_.is_in_use(who.uid, request.directory()));
  return replies;
}

void CheckpointRequests::checkpoint(const PeerCredentials& who, const local::CheckpointJob& request,
                                    LocalServer::Answer answer) {
  const CheckpointedPtr job = checkpointed_.of_process(request.pid());
  const auto owner = job ? std::optional(job->uid) : std::nullopt;
  if (const Status may =
          permissions_.check_process(who, Verb::kCheckpointJob, request.pid(), owner);
      !may)
    return answer(may.error());
  if (!job) return answer(refusal("was not started with mosrun -C"));
  checkpoints_.take(job, request.stop(),
                    [answer = std::move(answer)](const Result<local::Checkpointed>& taken) {
                      if (!taken) return answer(taken.error().within("cannot checkpoint"));
                      LocalServer::Replies replies(1);
                      *replies.back().mutable_checkpointed() = *taken;
                      answer(std::move(replies));
                    });
}

Status CheckpointRequests::check_plan(const ProcessStatus& process,
                                      const local::RegisterJob& request) {
  const local::CheckpointPlan& plan = request.checkpoints();
  if (!plan.directory().starts_with('/') || plan.ByteSizeLong() > kLargestPlan ||
      plan.interval_ms() > static_cast<std::uint64_t>(kLongestInterval.count()))
    return invalid_input("invalid plan for checkpoints");
  const uid_t uid = process.uids[0];
  if (is_personal_daemon()) return refusal(kNeedsInstalled);
  if (uid == 0 && !context_.settings.allow_root_jobs) return denied("root's job (allow-root-jobs)");
  // To register twice does no harm.
  if (const CheckpointedPtr outer = checkpointed_.of_process(process.pid))
    return outer->pid == process.pid && outer->plan.directory() == plan.directory()
               ? Status{}
               : refusal("is part of a job that has checkpoints already");
  if (checkpointed_.is_in_use(uid, plan.directory()))
    return refusal(plain_words(plan.directory()) + ": its job is still running");
  if (request.restored_pid() != 0) return {};
  DROVER_TRY(const int others, checkpoint::other_namespaces(process.pid));
  return others == 0 ? Status{} : checkpoint::in_other_namespaces();
}

void CheckpointRequests::add(const Job& job, pid_t mosrun, const local::RegisterJob& request,
                             const JobCpu& cpu) {
  const bool is_restored = request.restored_pid() != 0;
  // With --on-loss=restart mosrun stays as the parent.
  if (const auto process = read_process(job.pid);
      process && !is_restored && job.options.on_loss == OnLoss::kRestart)
    mosrun = process->parent;
  const local::CheckpointPlan& plan = request.checkpoints();
  std::chrono::milliseconds pause(plan.interval_ms());
  if (!is_restored) pause = std::min(pause, Checkpoints::kLatestFirst);
  checkpointed_.add(std::make_shared<CheckpointedJob>(CheckpointedJob{
      job.id, job.pid, job.start_ticks, mosrun, job.uid, plan, to_field(cpu.masked.encode()),
      number_of(cpu.level), request.restored_from_ms(), "", EventLoop::Clock::now() + pause}));
  if (is_restored) journal_.restarted();
  checkpoints_.look();
}

void CheckpointRequests::answer_registration(const PeerCredentials& who,
                                             const local::RegisterJob& request,
                                             Result<LocalServer::Replies> replies,
                                             LocalServer::Answer answer) {
  if (!replies || !request.has_checkpoints()) return answer(std::move(replies));
  const auto job = checkpointed_.all().find(replies->front().registered().job());
  if (job == checkpointed_.all().end()) return answer(std::move(replies));
  watch_starts_.start(
      *job->second, who.pid,
      [replies = std::move(replies), answer = std::move(answer)] { answer(replies); });
}

}  // namespace drover
