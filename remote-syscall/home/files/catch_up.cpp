// What a body says of the files that it uses on its node (ahead/messages.h).
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <optional>
#include <string>

#include "remote-syscall/home/files/descriptors.h"
#include "remote-syscall/home/server.h"

namespace drover {

void HomeServer::answer_ahead(const SettledFiles& settled, OrderTable orders) {
  process_.ahead.emplace(*process_.memory, process_.files, settled, std::move(orders));
}

Status HomeServer::on_read_asked(const ReadAsked& asked) {
  if (!process_.ahead || !process_.may_take_shortcuts() || process_.recalling ||
      process_.changing_descriptors > 0) {
    return HomeReadAhead::refuse(asked, *process_.channel);
  }
  const auto before_news = [this]() -> Status {
    DROVER_CHECK(process_.before_news());
    return {};
  };
  const auto is_in_use = [this](int fd) {
    return process_.holding_positions > 0 &&
           std::ranges::any_of(threads_, [&](const HomeThread& thread) {
             const std::optional<int> used = thread.uses_position_of();
             const pid_t pid = process_.memory->pid();
             return used && is_same_description(pid, fd, pid, *used);
           });
  };
  DROVER_TRY(const bool is_served,
             process_.ahead->reads.serve(asked, is_in_use, *process_.channel, before_news));
  if (!is_served) return HomeReadAhead::refuse(asked, *process_.channel);
  process_.ahead->is_in_use = true;
  return {};
}

Status HomeServer::check_caught_up() const {
  if (process_.ahead && process_.ahead->is_in_use)
    return unreachable("the state of its files has not arrived");
  if (process_.is_halted) return unmovable("a file that it has mapped has changed");
  return {};
}

Status HomeServer::on_catch_up(const CatchUp& message) {
  if (!process_.ahead)
    return message.steps.empty() ? Status{} : malformed("catch-up: nothing was answered ahead");
  if (!message.steps.empty()) process_.effects.happened("opening or reading a file");
  HollowThread* thread = nullptr;
  std::optional<Injection> injection;
  for (const FileStep& step : message.steps) {
    if (step.kind == FileStep::kSeek) {
      if (!process_.ahead->reads.seek(step.fd, step.position)) kill_for_shared_offset(step.fd);
      continue;
    }
    if (!injection) {
      DROVER_TRY(thread, stop_idle_thread());
      if (thread == nullptr) return {};
      DROVER_TRY(Injection begun, Injection::trapping(thread->thread(), thread->scratch()));
      injection.emplace(std::move(begun));
    }
    process_.ahead->reads.forget(step.fd);
    DROVER_CHECK(process_.ahead->lookups.make(step, *injection, thread->scratch()));
  }
  process_.ahead->lookups.note(message);
  if (message.is_last) process_.ahead->is_in_use = false;
  return injection ? injection->end() : Status{};
}

void HomeServer::kill_for_shared_offset(int fd) {
  process_.writes.tell_user("killed: another process has used descriptor " + std::to_string(fd) +
                            " while it was read ahead; run the job with mosrun --sync");
  kill(process_.memory->pid(), SIGKILL);
}

/// None if the process is ending. There is one: that which has opened or closed the file, for it
/// makes no call at home before P has caught up.
Result<HollowThread*> HomeServer::stop_idle_thread() {
  for (HomeThread& thread : threads_) {
    if (!thread.idle()) continue;
    DROVER_CHECK(thread.hollow().stop());
    DROVER_CHECK(thread.look());
    if (!thread.parking().awaits_call()) thread.parking().delay();
    if (thread.idle() && thread.hollow().state() == HollowThread::State::kStopped)
      return &thread.hollow();
  }
  const auto is_over = [this](HomeThread& thread) { return process_.is_over(thread.hollow()); };
  if (std::ranges::any_of(threads_, is_over)) return static_cast<HollowThread*>(nullptr);
  return malformed("catch-up: all threads are in system calls");
}

}  // namespace drover
