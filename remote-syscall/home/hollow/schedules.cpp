#include "remote-syscall/home/hollow/schedules.h"

#include <sys/resource.h>
#include <sys/syscall.h>

#include "remote-syscall/body_messages.h"

namespace drover {

Status tell_schedules(const CallRequest& request, pid_t caller,
                      const std::list<HollowThread>& threads, SecureChannel& channel) {
  const bool one = request.number != SYS_setpriority || request.arguments[0] == PRIO_PROCESS;
  const auto named =
      static_cast<pid_t>(request.arguments[request.number == SYS_setpriority ? 1 : 0]);
  for (const HollowThread& thread : threads) {
    if (one && thread.inner_tid() != (named == 0 ? caller : named)) continue;
    const auto now = schedule_of(thread.tid());
    if (!now) continue;  // it has ended
    DROVER_CHECK(channel.send(type(FrameType::kSchedule),
                              encode_record(ScheduleMessage{thread.inner_tid(), 0, *now})));
  }
  return {};
}

}  // namespace drover
