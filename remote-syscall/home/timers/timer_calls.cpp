#include "remote-syscall/home/timers/timer_calls.h"

#include <sys/syscall.h>

#include "common/records.h"

namespace drover {
namespace {

constexpr std::int64_t kMicroseconds = 1'000'000;
constexpr std::int64_t kNanoseconds = 1'000'000'000;

struct KernelTimespec {
  std::int64_t seconds = 0;
  std::int64_t rest = 0;
};
/// As setitimer(2), in microseconds, and timer_settime(2), in nanoseconds, have them.
struct KernelSetting {
  KernelTimespec interval;
  KernelTimespec value;
};

bool is_valid(const KernelTimespec& t, std::int64_t units) {
  return t.seconds >= 0 && t.rest >= 0 && t.rest < units;
}

std::uint64_t in_ns(const KernelTimespec& t, std::int64_t units) {
  const auto seconds = static_cast<std::uint64_t>(t.seconds);
  if (seconds >= INT64_MAX / kSecond) return INT64_MAX;
  return seconds * kSecond + static_cast<std::uint64_t>(t.rest) * (kSecond / units);
}

KernelTimespec from_ns(std::uint64_t ns, std::int64_t units) {
  return {static_cast<std::int64_t>(ns / kSecond),
          static_cast<std::int64_t>(ns % kSecond / (kSecond / units))};
}

TimerSetting in_ns(const KernelSetting& setting, std::int64_t units) {
  return {in_ns(setting.value, units), in_ns(setting.interval, units)};
}

KernelSetting from_ns(const TimerSetting& setting, std::int64_t units) {
  return {from_ns(setting.interval, units), from_ns(setting.value, units)};
}

std::int64_t units_of(const CallRequest& request) {
  return request.has(CallFlag::kUsesItimer) ? kMicroseconds : kNanoseconds;
}

}  // namespace

std::optional<TimerSetting> take_setting(CallRequest& request) {
  const auto index = syscall_row(request.number).find(ArgumentRole::kNewSetting);
  if (!index) return std::nullopt;
  const auto place = request.target_of(Relocation::kArgument + *index);
  // Without a setting it is disarmed.
  if (!place && request.arguments[*index] == 0 && request.has(CallFlag::kUsesItimer))
    return TimerSetting{};
  const auto setting = place ? record_at<KernelSetting>(request.data, *place) : std::nullopt;
  const std::int64_t units = units_of(request);
  // P's kernel says so.
  if (!setting || !is_valid(setting->value, units) || !is_valid(setting->interval, units))
    return std::nullopt;
  put_setting(request, std::span(request.data).subspan(*place), {});
  return in_ns(*setting, units);
}

void put_setting(const CallRequest& request, std::span<std::byte> data, const TimerSetting& left) {
  change_record<KernelSetting>(data, [&](auto& to) { to = from_ns(left, units_of(request)); });
}

Status InjectedTimerCalls::set_timer(unsigned id, unsigned flags, const TimerSetting& setting) {
  DROVER_CHECK(memory_.write_record(at_, from_ns(setting, kNanoseconds)));
  DROVER_CHECK(injection_.call("timer_settime", SYS_timer_settime, {id, flags, at_.value(), 0}));
  return {};
}

Result<TimerSetting> InjectedTimerCalls::get_timer(unsigned id) {
  DROVER_CHECK(injection_.call("timer_gettime", SYS_timer_gettime, {id, at_.value()}));
  DROVER_TRY(const auto left, memory_.read_record<KernelSetting>(at_));
  return in_ns(left, kNanoseconds);
}

Result<std::int64_t> InjectedTimerCalls::get_overrun(unsigned id) {
  return injection_.raw(SYS_timer_getoverrun, {id});
}

Result<TimerSetting> InjectedTimerCalls::set_itimer(unsigned which, const TimerSetting& setting) {
  DROVER_CHECK(memory_.write_record(at_, from_ns(setting, kMicroseconds)));
  const ForeignAddress old = at_ + sizeof(KernelSetting);
  DROVER_CHECK(injection_.call("setitimer", SYS_setitimer, {which, at_.value(), old.value()}));
  DROVER_TRY(const auto left, memory_.read_record<KernelSetting>(old));
  return in_ns(left, kMicroseconds);
}

}  // namespace drover
