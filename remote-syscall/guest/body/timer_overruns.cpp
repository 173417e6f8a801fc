#include "remote-syscall/guest/body/timer_overruns.h"

#include <sys/signalfd.h>
#include <sys/syscall.h>

#include "common/records.h"

namespace drover {
namespace {

/// Calls `use` with each record of that type that `data` consists of, if it does.
template <class Record, class Use>
void each_record(ByteView data, Use use) {
  if (data.size() % sizeof(Record) != 0) return;
  for (; !data.empty(); data = data.subspan(sizeof(Record))) use(*record_at<Record>(data));
}

}  // namespace

void TimerOverruns::delivered(const siginfo_t& info) {
  if (info.si_code == SI_TIMER) overruns_[info.si_timerid] = info.si_overrun;
}

std::int64_t TimerOverruns::result_of(const CallRequest& request, const CallReply& reply) {
  if (overruns_.empty() || reply.result < 0) return reply.result;
  const int timer = static_cast<int>(request.arguments[0]);
  switch (request.number) {
    case SYS_timer_getoverrun: {
      const auto known = overruns_.find(timer);
      return known == overruns_.end() ? reply.result : known->second;
    }
    case SYS_timer_settime:
    case SYS_timer_delete:
      overruns_.erase(timer);
      break;
    // P has taken a signal for the program, perhaps of a timer: then home knows better.
    case SYS_rt_sigtimedwait:
      if (reply.data.empty()) overruns_.clear();  // it did not ask which
      each_record<siginfo_t>(reply.data, [&](const siginfo_t& info) {
        if (info.si_code == SI_TIMER) overruns_.erase(info.si_timerid);
      });
      break;
    case SYS_read:
    case SYS_readv:  // of a signalfd; of anything else it does no harm
      each_record<signalfd_siginfo>(reply.data, [&](const signalfd_siginfo& info) {
        if (info.ssi_code == SI_TIMER) overruns_.erase(static_cast<int>(info.ssi_tid));
      });
      break;
    default:
      break;
  }
  return reply.result;
}

}  // namespace drover
