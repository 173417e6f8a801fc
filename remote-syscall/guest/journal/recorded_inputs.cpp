#include "remote-syscall/guest/journal/recorded_inputs.h"

#include <sys/random.h>
#include <sys/syscall.h>
#include <sys/time.h>

#include "common/clock.h"
#include "remote-syscall/table/filter.h"

namespace drover {

std::int64_t now_in_body(const Body& body, clockid_t clock) {
  const bool is_monotonic =
      clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_RAW || clock == CLOCK_MONOTONIC_COARSE;
  const std::chrono::nanoseconds ahead = is_monotonic              ? body.clock_ahead
                                         : clock == CLOCK_BOOTTIME ? body.boot_clock_ahead
                                                                   : std::chrono::nanoseconds();
  return now_ns(clock) + ahead.count();
}

std::int64_t cpu_ns_of(const Body& body) {
  return now_ns(process_cpu_clock(body.pid, CpuClock::kRuntime));
}

ClockDistances clock_distances(const Body& body) {
  constexpr std::int64_t kUninterruptedNs = 10'000;
  ClockDistances all{};
  for (int tries = 0; tries < 3; ++tries) {
    const std::int64_t before = now_in_body(body, CLOCK_MONOTONIC);
    for (const clockid_t clock : {CLOCK_REALTIME, CLOCK_MONOTONIC_RAW, CLOCK_BOOTTIME, CLOCK_TAI})
      all.at(clock) = now_in_body(body, clock) - before;
    if (now_in_body(body, CLOCK_MONOTONIC) - before < kUninterruptedNs) break;
  }
  all[CLOCK_REALTIME_COARSE] = all[CLOCK_REALTIME];
  return all;
}

bool reads_node_clock(const Body& body, int number, const CallArguments& arguments) {
  return is_clock_call(number) &&
         classify_call(number, arguments, body.home_pid) == CallClass::kLocal;
}

ShortAnswer answer_clock(const Body& body, const HeldCall& call) {
  const CallArguments& a = call.arguments;
  const clockid_t clock = call.number == SYS_clock_gettime ? static_cast<clockid_t>(a[0])
                          : call.number == SYS_time        ? CLOCK_REALTIME_COARSE
                                                           : CLOCK_REALTIME;
  const std::int64_t ns = body.journal->read_clock(
      call.thread, clock, site_of_reading(call.number, a), now_in_body(body, clock));
  const timespec time{ns / std::nano::den, ns % std::nano::den};
  const auto put = [&](std::uint64_t address, const auto& value) {
    return body.memory.write_as_process(ForeignAddress(address),
                                        std::as_bytes(std::span(&value, 1)));
  };
  if (call.number == SYS_clock_gettime) return put(a[1], time) ? ShortAnswer(0) : std::nullopt;
  if (call.number == SYS_time)
    return a[0] == 0 || put(a[0], time.tv_sec) ? ShortAnswer(time.tv_sec) : std::nullopt;
  struct timezone zone {};
  if (a[1] != 0) syscall(SYS_gettimeofday, nullptr, &zone);
  const bool is_put = (a[0] == 0 || put(a[0], timeval{time.tv_sec, time.tv_nsec / 1000})) &&
                      (a[1] == 0 || put(a[1], zone));
  return is_put ? ShortAnswer(0) : std::nullopt;
}

std::uint64_t site_of_reading(int number, const CallArguments& arguments) {
  constexpr int kAboveAddresses = 56;
  const bool names_clock = number == SYS_clock_gettime;
  const std::uint64_t kind = names_clock ? arguments[0] : static_cast<std::uint64_t>(number);
  return kind << kAboveAddresses ^ arguments[names_clock ? 1 : 0];
}

bool is_about_files(int number, const CallArguments& arguments) {
  return number == SYS_epoll_ctl || number == SYS_fcntl || syscall_row(number).lookup ||
         call_has(number, arguments,
                  CallFlag::kHoldsPosition | CallFlag::kOpensFile | CallFlag::kChangesFds |
                      CallFlag::kNoEffectOnRegular | CallFlag::kReportsWriteError) ||
         syscall_row(number).handler == HomeHandler::kStatFile;
}

bool is_recorded_random(int number, const CallArguments& arguments) {
  constexpr std::uint64_t kMostBytes = 16 << 10;
  return number == SYS_getrandom && arguments[1] <= kMostBytes;
}

Result<ShortAnswer> answer_random(const Body& body, const HeldCall& call) {
  const auto fill = [&]() -> Result<ShortAnswer> {
    Bytes bytes(call.arguments[1]);
    const auto flags = static_cast<unsigned>(call.arguments[2]) | GRND_NONBLOCK;
    const ssize_t size = getrandom(bytes.data(), bytes.size(), flags);
    const bool is_done =
        size == std::ssize(bytes) &&
        (size == 0 || write_output(body, ForeignAddress(call.arguments[0]), bytes));
    return is_done ? ShortAnswer(size) : std::nullopt;
  };
  ShortAnswer result;
  if (is_recorded_random(call.number, call.arguments)) {
    DROVER_TRY(result, body.journal->answer(call, fill));
  }
  if (!result) body.journal->note_doubt(Doubt::kRandomBytes);
  return result;
}

}  // namespace drover
