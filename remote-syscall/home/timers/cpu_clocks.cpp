#include "remote-syscall/home/timers/cpu_clocks.h"

#include <algorithm>

namespace drover {

void ReportedCpuTime::report(const CpuTime& used) {
  repeats_ = repeats_ && used.runtime < last_.runtime;
  if (repeats_) return;
  if (used.runtime < last_.runtime) elsewhere_ += last_;
  last_ = used;
}

HomeCpuClocks::Now HomeCpuClocks::Now::within_a_tick(const HomeCpuClocks& clocks) {
  Now now(clocks);
  now.is_exact_ = false;
  return now;
}

std::uint64_t HomeCpuClocks::Now::home(const CpuClockId& id) {
  return reading(id.thread == 0 ? of_process() : of_thread(id.thread), id.clock);
}

const CpuTime& HomeCpuClocks::Now::of_process() {
  if (process_) return *process_;
  const auto used = cpu_time_of_process(clocks_->pid_);
  return process_.emplace(used ? *used : CpuTime{});
}

const CpuTime& HomeCpuClocks::Now::of_thread(std::int32_t tid) {
  const auto [known, is_new] = threads_.try_emplace(tid);
  if (!is_new) return known->second;
  const std::uint64_t process_ns = of_process().runtime;
  const auto last = clocks_->readings_.find(tid);
  if (!is_exact_ && last != clocks_->readings_.end() &&
      process_ns - last->second.process_ns < cpu_tick())
    return known->second = last->second.used;
  if (const auto used = cpu_time_of_thread(clocks_->pid_, clocks_->outer_id(tid))) {
    known->second = *used;
    clocks_->readings_[tid] = {*used, process_ns};
  }
  return known->second;
}

std::uint64_t HomeCpuClocks::Now::own(const CpuClockId& id) {
  const std::uint64_t shown = home(id);
  return id.thread == 0 ? shown - std::min(shown, reading(clocks_->charge_.charged(), id.clock))
                        : shown;
}

std::uint64_t HomeCpuClocks::Now::away(const CpuClockId& id) const {
  if (id.thread == 0) return reading(clocks_->process_.total(), id.clock);
  const auto known = clocks_->threads_.find(id.thread);
  return known == clocks_->threads_.end() ? 0 : reading(known->second.total(), id.clock);
}

pid_t HomeCpuClocks::outer_id(std::int32_t tid) const {
  if (!inner_.nested) return tid;
  const auto outer = outer_thread_id(pid_, tid);
  return outer ? *outer : 0;
}

void HomeCpuClocks::told(const CpuUsedMessage& message) {
  process_.report(message.process);
  for (const ThreadCpu& thread : message.threads) threads_[thread.tid].report(thread.used);
  charge_.raise_peak(message.peak_kib);
}

void HomeCpuClocks::note_replay() {
  process_.note_replay();
  for (auto& [tid, thread] : threads_) thread.note_replay();
}

void HomeCpuClocks::thread_ended(std::int32_t tid) {
  threads_.erase(tid);
  readings_.erase(tid);
}

void HomeCpuClocks::forget_away() {
  process_ = {};
  threads_.clear();
}

}  // namespace drover
