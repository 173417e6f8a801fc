#include "migrate/migrated/tasks/taskd_link.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/kernel_file.h"
#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/process_holder.h"
#include "migrate/tasks/task.h"

namespace drover {

Status TaskdLink::start() {
  DROVER_TRY(Spawned spawned, spawn_taskd(context_.settings.spawn, context_.settings.run_dir,
                                          context_.settings.state_dir));
  DROVER_TRY(watch_, context_.loop.watch(spawned.socket.fd(), EPOLLIN, [this](std::uint32_t ready) {
    if ((ready & EPOLLOUT) != 0) flush();
    catch_up();
  }));
  children_.expect(spawned.pid, [this](int status) { exited(status); });
  program_ = std::move(spawned);
  return {};
}

bool TaskdLink::is_holder(pid_t thread) const {
  if (!program_ || thread <= 0) return false;
  const std::string name =
      read_kernel_text(fmt::format("/proc/{}/task/{}/comm", program_->pid, thread));
  return !name.empty() && !name.starts_with(tasks::kMakeWatchThread) &&
         !name.starts_with(kFollowerThread);
}

void TaskdLink::send(const tasks::control::Order& order, OwnedFd socket) {
  if (!watch_.active()) return;
  unsent_.push_back({encode_message(order), std::move(socket)});
  if (unsent_.size() <= kMostUnsent) return flush();
  log_error("taskd is not accepting commands");
  hang_up();
}

void TaskdLink::catch_up() {
  for (int i = 0; i < kMostEventsAtOnce && program_ && watch_.active(); ++i) {
    const auto packet = program_->socket.receive(kNoWait, 0);
    if (!packet && packet.error().code == ETIMEDOUT) return;
    if (!packet || !*packet) return hang_up();
    if (const auto event = decode_message<tasks::control::Event>((*packet)->data, "taskd"))
      hooks_.told(*event);
    else
      log_warn("{}", event.error().message());
  }
}

void TaskdLink::flush() {
  for (; program_ && !unsent_.empty(); unsent_.pop_front()) {
    const int fd = unsent_.front().socket.get();
    const Status sent =
        program_->socket.send(unsent_.front().data, std::span(&fd, fd >= 0 ? 1 : 0), kNoWait);
    if (!sent && sent.error().code == ETIMEDOUT) break;
    if (!sent) return hang_up();
  }
  if (!context_.loop.change(watch_, EPOLLIN | (unsent_.empty() ? 0U : std::uint32_t{EPOLLOUT})))
    hang_up();
}

// It is never killed: it may be in a commit.
void TaskdLink::hang_up() {
  watch_.reset();
  unsent_.clear();
  if (program_) ::shutdown(program_->socket.fd(), SHUT_RDWR);
}

void TaskdLink::exited(int wait_status) {
  if (WIFSIGNALED(wait_status))
    log_error("taskd was killed by signal {}", WTERMSIG(wait_status));
  else
    log_warn("taskd exited with status {}", WEXITSTATUS(wait_status));
  catch_up();
  hang_up();
  program_.reset();
  hooks_.gone();
}

}  // namespace drover
