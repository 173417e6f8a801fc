#include "migrate/migrated/checkpoints/watch_starts.h"

#include <unistd.h>

#include <csignal>

#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover {

checkpoint::Order checkpointer_order(const CheckpointedJob& job, const NodeContext& context) {
  checkpoint::Order order;
  order.set_pid(job.pid);
  order.set_start_ticks(job.start_ticks);
  order.set_plan(job.plan.SerializeAsString());
  order.set_uid(job.uid);
  order.set_run_dir(context.settings.run_dir);
  order.set_mosrun_pid(job.mosrun_pid);
  order.set_migrated_pid(::getpid());
  return order;
}

void WatchStarts::start(const CheckpointedJob& job, pid_t asker, std::function<void()> done) {
  const Status begun = begin(job, asker, done);
  if (begun) return;
  log_info("job {}: its files are not watched: {}", job.pid, begun.error().message());
  done();
}

Status WatchStarts::begin(const CheckpointedJob& job, pid_t asker,
                          const std::function<void()>& done) {
  if (starts_.contains(job.id)) return try_again("it has registered twice");
  // A checkpointer would write where the job's confinement does not let it.
  DROVER_TRY(const ProcessStatus mosrun, read_process(asker));
  const auto objections = objections_to_checkpoints(mosrun);
  if (!objections.empty())
    return unmovable("the job " + objections.front().words, objections.front().reason);
  checkpoint::Order order = checkpointer_order(job, context_);
  order.set_watch_only(true);
  DROVER_TRY(Spawned spawned, spawn_checkpointer(context_.settings.spawn));
  DROVER_TRY(Pidfd process, Pidfd::open(spawned.pid));
  Start start{std::move(spawned.socket), std::move(process), done};
  DROVER_TRY(start.exit, context_.loop.watch(start.process.get(), EPOLLIN,
                                             [this, id = job.id](std::uint32_t) { finish(id); }));
  start.timer = context_.loop.after(kPatience, [this, id = job.id] { finish(id); });
  DROVER_CHECK(start.checkpointer.send(encode_message(order)));
  starts_.emplace(job.id, std::move(start));
  return {};
}

// One that is late is killed: a log that began after the job would look complete.
void WatchStarts::finish(const std::string& id) {
  const auto start = starts_.extract(id);
  start.mapped().process.signal(SIGKILL);
  start.mapped().done();
}

}  // namespace drover
