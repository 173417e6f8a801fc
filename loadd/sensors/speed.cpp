#include "loadd/sensors/speed.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <ctime>

#include "common/clock.h"
#include "common/cpu/pinned_thread.h"
#include "common/durable_file.h"
#include "common/log.h"

namespace drover {
namespace {

// What the rounds below take on a machine of speed 1. Fixed for good: nodes of different versions
// compare their speeds.
constexpr double kReferenceIntegerNs = 1.1e6;
constexpr double kReferenceFloatNs = 0.9e6;

constexpr double kFinestTickNs = 1e6;  // at 1000 Hz
constexpr int kRounds = 10;
constexpr int kIntegerSteps = 700'000;
constexpr int kFloatSteps = 500'000;

/// A use of `value` that the compiler cannot see through.
template <class Value>
void keep(Value& value) {
  asm volatile("" : "+m"(value) : : "memory");
}

/// Hashing into a table of 16 KiB: shifts, additions, loads and stores that wait for each other.
void integer_round() {
  static std::array<std::uint64_t, 2048> table{};
  std::uint64_t x = 88172645463325252U;
  for (int i = 0; i < kIntegerSteps; ++i) {
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    table[x % table.size()] += x;
  }
  keep(x);
  keep(table);
}

/// The logistic map on four numbers at a time.
void float_round() {
  std::array<double, 4> x{0.1, 0.2, 0.3, 0.4};
  keep(x);
  for (int i = 0; i < kFloatSteps; ++i)
    for (double& v : x) v = 3.9 * v * (1 - v);
  keep(x);
}

double read_ns(clockid_t clock) { return static_cast<double>(now_ns(clock)); }

/// This thread's own, unless that goes by the kernel's ticks, as in User Mode Linux.
clockid_t choose_clock() {
  const double start = read_ns(CLOCK_THREAD_CPUTIME_ID);
  double next = start;
  while (next == start) next = read_ns(CLOCK_THREAD_CPUTIME_ID);
  return next - start < kFinestTickNs / 2 ? CLOCK_THREAD_CPUTIME_ID : CLOCK_MONOTONIC;
}

/// The best of several rounds: others are slowed down by who shares the CPU's caches and units.
template <class Round>
double best_time_ns(clockid_t clock, Round round) {
  double best = HUGE_VAL;
  for (int i = 0; i < kRounds; ++i) {
    const double start = read_ns(clock);
    round();
    best = std::min(best, read_ns(clock) - start);
  }
  return std::max(best, 1.0);
}

/// "BOOT MODEL" of this machine, in one line.
std::string machine_name(const KernelFiles& files) {
  std::string boot = files.read_short("/proc/sys/kernel/random/boot_id");
  boot.resize(std::min(boot.find('\n'), boot.size()));
  return boot + std::string(after(files.read_short("/proc/cpuinfo"), "model name"));
}

}  // namespace

double measure_speed(int cpu) {
  const PinnedThread pinned(cpu);
  const clockid_t clock = choose_clock();
  const double integer = kReferenceIntegerNs / best_time_ns(clock, integer_round);
  const double floating = kReferenceFloatNs / best_time_ns(clock, float_round);
  return std::sqrt(integer * floating);
}

double kept_speed(const KernelFiles& files, const std::string& cache_path, int cpu) {
  if (cache_path.empty()) return measure_speed(cpu);
  const std::string machine = machine_name(files);
  if (const auto kept = read_small_file(cache_path, 4096);
      kept && kept->starts_with(machine + "\n")) {
    const char* const number = kept->data() + machine.size() + 1;
    double speed = 0;
    std::from_chars(number, kept->data() + kept->size(), speed);
    if (speed > 0 && std::isfinite(speed)) return speed;
  }
  const double speed = measure_speed(cpu);
  if (const Status kept =
          write_durably(cache_path, fmt::format("{}\n{:.3f}\n", machine, speed), 0644);
      !kept)
    log_warn("the CPU speed will be measured again at every start: {}", kept.error().message());
  return speed;
}

void RecentSpeed::refresh(std::chrono::nanoseconds now, bool is_idle,
                          const std::function<double()>& measure) {
  constexpr std::chrono::minutes kFirstPause{2}, kPause{10};
  if (!due_) due_ = now + kFirstPause;
  if (now < *due_ || !is_idle) return;
  due_ = now + kPause;
  std::shift_right(samples_.begin(), samples_.end(), 1);
  samples_.front() = measure();
}

}  // namespace drover
