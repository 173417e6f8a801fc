// Has the deputy woken when a CPU clock may have come to a reading: by the guest for what the body
// uses, and by an alarm for what P does.
#pragma once

#include <optional>
#include <span>

#include "common/net/secure_channel.h"
#include "remote-syscall/home/timers/cpu_clocks.h"

namespace drover {

struct CpuWait {
  CpuClockId clock;
  std::optional<std::uint64_t> at;  ///< nothing: the guest is only to report that clock
};

class HomeCpuAlarms {
 public:
  using Now = HomeCpuClocks::Now;

  explicit HomeCpuAlarms(pid_t pid) : pid_(pid) {}

  /// Tells the guest what to wait for, unless it knows well enough.
  Status tell_guest(Now& now, std::span<const CpuWait> waits, SecureChannel& channel);
  /// For what P uses itself, in its calls: it may be enough, before the body has used any more.
  Status set_on_p(Now& now, std::span<const CpuWait> waits);
  /// What the guest was told to wait for has come.
  void guest_has_rung();
  /// Another guest serves the body: it knows nothing yet of what to wait for.
  void begin_anew() { said_.reset(); }
  /// Nothing is waited for, and the guest knows that.
  bool are_off() const { return !alarm_ && said_ && !waited_for_; }

 private:
  bool is_news(const Now& now, const CpuWatchMessage& wanted) const;

  pid_t pid_;
  std::optional<CpuWatchMessage> said_;  // and not come yet
  bool waited_for_ = false;              // anything, as the guest has heard last
  std::optional<CpuAlarm> alarm_;        // on what P uses
};

}  // namespace drover
