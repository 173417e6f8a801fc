// The calls that set and read timers: the program's, on their way to P, and those that we inject.
#pragma once

#include "common/process/injection/injection.h"
#include "remote-syscall/home/timers/cpu_timer.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Takes the setting out of a call, which disarms from now on. Nothing if it has no valid one.
std::optional<TimerSetting> take_setting(CallRequest& request);
/// Puts what was left of its timer into `data`, the call's answer.
void put_setting(const CallRequest& request, std::span<std::byte> data, const TimerSetting& left);

class InjectedTimerCalls {
 public:
  /// Both outlive this. `at` is room for arguments in P.
  InjectedTimerCalls(Injection& injection, const ForeignMemory& memory, ForeignAddress at)
      : injection_(injection), memory_(memory), at_(at) {}

  Status set_timer(unsigned id, unsigned flags, const TimerSetting& setting);
  Result<TimerSetting> get_timer(unsigned id);
  /// A negative errno if it cannot be asked.
  Result<std::int64_t> get_overrun(unsigned id);
  /// The value is what was left.
  Result<TimerSetting> set_itimer(unsigned which, const TimerSetting& setting);

 private:
  Injection& injection_;
  const ForeignMemory& memory_;
  ForeignAddress at_;
};

}  // namespace drover
