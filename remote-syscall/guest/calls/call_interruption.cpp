#include "remote-syscall/guest/calls/call_interruption.h"

#include <sys/syscall.h>

#include <cerrno>
#include <optional>

#include "common/log.h"
#include "common/process/interrupted/short_transfer.h"
#include "common/records.h"

namespace drover {
namespace {

/// The signal mask of its own that a call waits under, if it does.
std::optional<SignalMask> wait_mask_of(const CallRequest& request) {
  const Syscall& row = syscall_row(request.number);
  const auto index = row.find(ArgumentRole::kWaitMask);
  if (!index) return std::nullopt;
  auto at = request.target_of(Relocation::kArgument + *index);
  if (at && row.arguments[*index].kind == ArgumentKind::kMaskPack) at = request.target_of(*at);
  return at ? record_at<SignalMask>(request.data, *at) : std::nullopt;
}

bool transferred_a_part(const CallRequest& request, std::int64_t result) {
  return result > 0 && request.number != SYS_recvfrom && request.number != SYS_recvmsg &&
         may_be_cut_short(request.number, request.arguments[2], request.arguments[3]);
}

}  // namespace

bool CallInterruption::may_be_by_signals(std::int64_t result) const {
  return signals_.has_arrived() &&
         (result == -EINTR || transferred_a_part(call_.request(), result));
}

// With a signal pending in the body, the kernel there turns a restart code into EINTR or a restart,
// as the handler says.
Status CallInterruption::end_by_signals(std::int64_t result) {
  DROVER_TRY(const SignalQueue::Interruption by,
             signals_.queue_interrupting(wait_mask_of(call_.request())));
  // Under its own mask the call would have found the signal at once.
  if (by.under_wait_mask) {
    const bool begun = result != kErestartnointr;
    return deliver_under_wait_mask(*by.under_wait_mask, begun ? result : kErestartnohand);
  }
  // Nothing that the body takes now: the call has ended for no reason that the program sees.
  if (!by.delivered) return resume(result == -EINTR ? kErestartnohand : result);
  notification_.await_firm_wait();
  return notification_.answer(result);
}

Status CallInterruption::hold(std::int64_t result) {
  restart_.note(result);
  DROVER_CHECK(control_.stop_in_call(result));
  if (state_.gone()) return {};
  // Without help it is made again, longer than it would have been, or shows as a short write: no
  // reason to lose the process.
  const Status continued = restart_.continue_disturbed(call_.sent());
  if (!continued)
    log_warn("cannot resume an interrupted system call: {}", continued.error().message());
  return {};
}

Status CallInterruption::resume(std::int64_t result) {
  DROVER_CHECK(hold(result));
  return state_.gone() ? Status{} : control_.run();
}

// sigsuspend, ppoll and their like wait under a mask of their own, which only P had.
Status CallInterruption::deliver_under_wait_mask(const siginfo_t& info, std::int64_t result) {
  restart_.note(result);
  DROVER_CHECK(control_.stop_in_call(result));
  return state_.gone() ? Status{} : stops_.deliver_blocked(info);
}

}  // namespace drover
