#include "migrate/guest/journal/counter_samples.h"

namespace drover {

void CounterSamples::forget_before(std::int64_t time) {
  while (samples_.size() > 1 && samples_[1].time <= time) samples_.pop_front();
}

// A journal goes on after a recovery, and that node's counter may be behind.
std::optional<std::uint64_t> CounterSamples::at(std::int64_t time) {
  if (samples_.empty()) return std::nullopt;
  forget_before(time);
  const Sample& last = samples_.front();
  if (samples_.size() == 1 || time <= last.time || samples_[1].count < last.count)
    return last.count;
  const Sample& next = samples_[1];
  // This type holds any count exactly.
  const auto part = static_cast<long double>(time - last.time) / (next.time - last.time);
  return last.count + static_cast<std::uint64_t>(part * (next.count - last.count));
}

}  // namespace drover
