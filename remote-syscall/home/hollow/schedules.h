// How the threads of a process that is away are scheduled: home decides, and the guest is told, for
// the body is to follow.
#pragma once

#include <list>

#include "common/net/secure_channel.h"
#include "common/process/time/schedule.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Thread `caller` has made a call with CallFlag::kChangesSchedule: tells the guest of the
/// threads that it concerns.
Status tell_schedules(const CallRequest& request, pid_t caller,
                      const std::list<HollowThread>& threads, SecureChannel& channel);

}  // namespace drover
