#include "tools/mosmon/actions.h"

#include <fmt/format.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include "common/local/client.h"
#include "common/owned_fd.h"
#include "common/process/pidfd.h"
#include "migrate/process_status.h"

namespace drover::mosmon {
namespace {

Status check_still_there(ProcessId process) {
  const auto now = read_process(process.pid);
  if (!now && now.error().code != ESRCH) return now.error();
  if (!now || now->start_ticks != process.start_ticks) return Error{ESRCH, "it has exited"};
  return {};
}

Result<local::Migrated> order_move(const std::string& run_dir, ProcessId process,
                                   const std::string& target) {
  DROVER_TRY(LocalClient client, LocalClient::connect(run_dir));
  DROVER_CHECK(check_still_there(process));
  local::Request request;
  request.mutable_migrate_job()->set_pid(process.pid);
  request.mutable_migrate_job()->set_target(target);
  DROVER_TRY(const local::Reply reply, client.ask_one(request, kForever));
  return reply.migrated();
}

Notice notice_of_move(const std::string& name, const std::string& target,
                      const Result<local::Migrated>& moved) {
  if (!moved)
    return {fmt::format("{}: cannot move to {}: {}", name, target, moved.error().message()), true};
  if (moved->from() == moved->to()) return {fmt::format("{}: already on {}", name, moved->to())};
  return {fmt::format("{}: moved from {} to {}", name, moved->from(), moved->to())};
}

}  // namespace

std::string signal_name(int signal) {
  const char* name = ::sigabbrev_np(signal);
  return name == nullptr ? fmt::format("signal {}", signal) : fmt::format("SIG{}", name);
}

Status send_signal(ProcessId process, int signal) {
  // In this order: if the pid is still that process's, it was so when the pidfd was opened.
  const auto pidfd = Pidfd::open(process.pid);
  DROVER_CHECK(check_still_there(process));
  if (!pidfd) return pidfd.error();
  if (!pidfd->signal(signal)) return errno_error("kill");
  return {};
}

struct Mover::Shared {
  std::string run_dir;
  OwnedFd ready;     // an eventfd(2)
  std::mutex mutex;  // of what follows
  std::vector<Notice> ended;
};

Result<Mover> Mover::create(std::string run_dir) {
  Mover mover;
  mover.shared_ = std::make_shared<Shared>();
  mover.shared_->run_dir = std::move(run_dir);
  mover.shared_->ready = OwnedFd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!mover.shared_->ready) return errno_error("eventfd");
  return mover;
}

Notice Mover::start(ProcessId process, const std::string& name, const std::string& target) {
  try {
    std::thread([shared = shared_, process, name, target] {
      Notice notice = notice_of_move(name, target, order_move(shared->run_dir, process, target));
      const std::lock_guard lock(shared->mutex);
      shared->ended.push_back(std::move(notice));
      ::eventfd_write(shared->ready.get(), 1);
    }).detach();
  } catch (const std::system_error& error) {
    return notice_of_move(name, target, Error{error.code().value(), "cannot start a thread"});
  }
  return {fmt::format("{}: moving to {}", name, target)};
}

int Mover::fd() const { return shared_->ready.get(); }

std::vector<Notice> Mover::take() {
  const std::lock_guard lock(shared_->mutex);
  eventfd_t count = 0;
  ::eventfd_read(fd(), &count);
  return std::exchange(shared_->ended, {});
}

}  // namespace drover::mosmon
