#include "remote-syscall/home/threads/thread.h"

#include <sys/syscall.h>

namespace drover {

HomeThread::HomeThread(HollowThread& thread, HomeProcess& process)
    : thread_(&thread),
      process_(&process),
      parking_(thread, process),
      call_(thread, process, parking_),
      signals_(thread, process, call_),
      requeued_(thread, process),
      monitor_(thread, process, call_, signals_, requeued_),
      mirror_(thread, process, parking_, signals_, requeued_, monitor_),
      dispatcher_(thread, process, parking_, call_, signals_, monitor_) {}

Status HomeThread::take_back(const std::vector<siginfo_t>& infos) {
  parking_.note_activity();
  for (const siginfo_t& info : infos) requeued_.give_back(info);
  call_.note_disturbance();
  DROVER_CHECK(thread_->begin_to_stop());
  return look();
}

Status HomeThread::exit_process(int status) {
  process_->files.forget_all();
  DROVER_CHECK(thread_->stop());
  process_->ending = true;
  if (thread_->state() == HollowThread::State::kGone) return {};
  CallRequest request;
  request.number = SYS_exit_group;
  request.arguments = {static_cast<std::uint64_t>(status)};
  DROVER_CHECK(thread_->thread().set_signal_mask(kAllSignals));
  ++process_->counters->calls[SYS_exit_group].served;
  DROVER_CHECK(thread_->start_to_end(request));
  return thread_->enter_last_call();
}

Status HomeThread::exit() {
  DROVER_CHECK(thread_->stop());
  DROVER_CHECK(look());  // a signal that it has got is another thread's
  if (process_->is_over(*thread_)) return {};
  CallRequest request;
  request.number = SYS_exit;
  DROVER_CHECK(thread_->thread().set_signal_mask(kAllSignals));
  ++process_->counters->calls[SYS_exit].served;
  DROVER_CHECK(thread_->start_to_end(request));
  return thread_->await_end();
}

bool HomeThread::asks_for_cpu_time() const {
  return call_.active() && call_.has_flag(CallFlag::kTellsCpuTime);
}

std::optional<int> HomeThread::uses_position_of() const {
  if (!call_.active() || !call_.has_flag(CallFlag::kHoldsPosition)) return std::nullopt;
  return static_cast<int>(call_.request().arguments[0]);
}

bool HomeThread::idle() const {
  const HollowThread::State state = thread_->state();
  return !process_->is_over(*thread_) && !call_.active() &&
         (state == HollowThread::State::kParked || state == HollowThread::State::kStopped);
}

Result<bool> HomeThread::stop_for_us() {
  if (process_->recalling || process_->event || !idle()) return false;
  DROVER_CHECK(thread_->stop());
  DROVER_CHECK(look());
  return idle() && !process_->event && thread_->state() == HollowThread::State::kStopped &&
         !thread_->in_group_stop();
}

Result<std::optional<std::int64_t>> HomeThread::make_own_call(CallRequest& request) {
  DROVER_TRY(const bool stopped, stop_for_us());
  if (!stopped) return std::optional<std::int64_t>();
  process_->effects.happened("the expiry of a CPU-time timer");
  DROVER_TRY(const auto result, thread_->call(request));
  DROVER_CHECK(look());
  return result;
}

void HomeThread::begin_anew() {
  call_.forget();
  signals_.begin_anew();
}

Status HomeThread::break_off() {
  begin_anew();
  DROVER_CHECK(thread_->stop());
  requeued_.move_all_to(signals_.untold());
  while (const auto signal = thread_->take_signal()) signals_.untold().push_back(signal->info);
  return {};
}

}  // namespace drover
