#include "remote-syscall/home/timers/cpu_clocks.h"

#include <algorithm>

namespace drover {

void ReportedCpuTime::report(const CpuTime& used) {
  repeats_ = repeats_ && used.runtime < last_.runtime;
  if (repeats_) return;
  if (used.runtime < last_.runtime) elsewhere_ += last_;
  last_ = used;
}

std::uint64_t HomeCpuClocks::Now::home(const CpuClockId& id) {
  auto known = home_.find(id.thread);
  if (known == home_.end()) {
    const auto used = id.thread == 0
                          ? cpu_time_of_process(clocks_->pid_)
                          : cpu_time_of_thread(clocks_->pid_, clocks_->outer_id(id.thread));
    known = home_.emplace(id.thread, used ? *used : CpuTime{}).first;
  }
  return reading(known->second, id.clock);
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

void HomeCpuClocks::forget_away() {
  process_ = {};
  threads_.clear();
}

}  // namespace drover
