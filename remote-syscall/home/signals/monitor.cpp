#include "remote-syscall/home/signals/monitor.h"

#include <csignal>
#include <string>

#include "common/process/limits.h"
#include "common/process/threads/default_action.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/body_messages.h"

namespace drover {
namespace {

/// Whether the process has a limit of cores above 0; not if it has just ended.
bool leaves_cores(pid_t pid) {
  const auto limit = soft_limit_of(pid, "Max core file size");
  return limit && *limit != "0";
}

}  // namespace

Status HollowMonitor::look() {
  if (process_->is_over(*thread_)) return {};
  DROVER_CHECK(thread_->look());
  if (thread_->take_disturbance()) call_->note_disturbance();
  if (const int signal = thread_->take_stop()) process_->effects.stops(signal);
  // First: a call that the stop cut short is begun again, and finds the signals.
  if (thread_->state() != HollowThread::State::kCalling) {
    DROVER_CHECK(requeued_->queue());
  } else if (requeued_->finds_room()) {
    DROVER_CHECK(call_->disturb());
  }
  while (!process_->is_over(*thread_)) {
    auto signal = thread_->take_signal();
    if (!signal) break;
    process_->timers.taken(signal->info);
    DROVER_CHECK(handle_signal(*signal));
  }
  if (process_->is_over(*thread_)) return {};
  if (const auto result = thread_->take_result()) DROVER_CHECK(call_->settle(*result));
  return {};
}

Status HollowMonitor::stop() {
  DROVER_CHECK(thread_->stop());
  return look();
}

Status HollowMonitor::handle_signal(const TakenSignal& signal) {
  const int number = signal.info.si_signo;
  if (number == SIGCONT || default_action(number) == DefaultAction::kStop) {
    process_->last_job_signal = number;
  }
  signals_->note_taken(signal.info);
  const KernelSigaction& action = process_->action(number);
  // The init of a pid namespace takes only signals that it handles (pid_namespaces(7)). A SIGSTOP
  // that counts has been delivered by HollowThread.
  const bool is_immune = thread_->inner().pid == 1;
  const DefaultAction by_default = is_immune ? DefaultAction::kIgnore : default_action(number);
  const bool is_default = action.handler == kSigDfl || number == SIGSTOP;
  const bool ignored =
      action.handler == kSigIgn || (is_default && by_default == DefaultAction::kIgnore);
  if (ignored) process_->effects.signal_ignored(number);

  // The body waits for the end of a call: the signal that came with it belongs to that end.
  const bool ends_call = call_->active() && (signal.interrupted || thread_->has_result());
  if (process_->recalling &&
      (is_default || ignored || !(ends_call || signals_->is_telling_pending()))) {
    if (!ignored) signals_->untold().push_back(signal.info);
    if (signal.interrupted) DROVER_CHECK(call_->settle(*signal.interrupted));
    return thread_->cancel();
  }
  if (ignored) {
    if (!signal.interrupted) {
      call_->note_disturbance();
      return {};
    }
    return signal.cancelled ? call_->settle(*signal.interrupted) : thread_->go_on();
  }
  if (!is_default) {
    DROVER_CHECK(signals_->tell(signal.info));
    if (!signal.interrupted) return {};
    DROVER_CHECK(thread_->cancel());
    return call_->reply(CallEnd::kInterrupted, *signal.interrupted, *signal.interrupted);
  }
  const bool dumps = by_default == DefaultAction::kCore && leaves_cores(process_->memory->pid());
  if (by_default == DefaultAction::kStop || dumps) {
    // Of a stop the thread knew another action, which has been given up since: the kernel is to
    // decide. A core is written at home, of this thread first.
    if (dumps) {
      process_->event.emplace().words = "signal " + std::to_string(number);
      signals_->untold().push_back(signal.info);
    } else {
      requeued_->give_back(signal.info);
    }
    if (!signal.interrupted) return {};
    DROVER_CHECK(thread_->cancel());
    return call_->reply_disturbed(*signal.interrupted);
  }
  process_->files.forget_all();
  process_->ending = true;
  return thread_->begin_to_die(number);
}

}  // namespace drover
