#include "remote-syscall/guest/children/child_calls.h"

#include <sys/syscall.h>

#include <cerrno>
#include <span>

#include "common/process/threads/queued_signal.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {

bool ChildCalls::is_local(const Registers& call) const {
  const auto number = static_cast<int>(call.orig_rax);
  const CallArguments arguments = arguments_in(call);
  return call_has(number, arguments, CallFlag::kLocalInChild) && is_by_syscall_instruction(call) &&
         classify_call(number, arguments, body_.home_pid) == CallClass::kLocal &&
         !is_about_different_memory(body_, number, arguments) &&
         !is_about_cpu_numbers(body_, number) && passes(body_.own_filters, number, arguments);
}

Result<std::optional<Stop>> ChildCalls::skip() const {
  DROVER_TRY(Registers call, thread_.registers());
  Registers none = call;
  none.orig_rax = kInNoCall;
  DROVER_CHECK(thread_.set_registers(none));
  DROVER_CHECK(thread_.resume_to_syscall());
  DROVER_TRY(const Stop stop, thread_.wait_for_stop());
  if (stop.gone()) return std::optional(stop);
  const bool is_a_call = static_cast<std::int64_t>(call.orig_rax) >= 0;
  call.rax = static_cast<std::uint64_t>(is_a_call ? kErestartnointr : -ENOSYS);
  DROVER_CHECK(thread_.set_registers(call));
  return std::optional<Stop>();
}

Result<ChildCalls::Served> ChildCalls::serve(const Registers& call) {
  const auto number = static_cast<int>(call.orig_rax);
  const CallArguments arguments = arguments_in(call);
  if (number < 0) return answer(-ENOSYS);
  if (!is_by_syscall_instruction(call)) return Served::kNeedsHome;
  if (!passes(body_.own_filters, number, arguments)) {
    const auto result = result_of_denied(body_.own_filters, number, arguments);
    return result ? answer(*result) : Served::kNeedsHome;
  }
  if (number == SYS_rt_sigaction) {
    const auto result = change_action(arguments);
    return result ? answer(*result) : Served::kNeedsHome;
  }
  if (!is_executed_by_child(number, arguments)) return Served::kNeedsHome;
  if (syscall_row(number).marshallable) {
    DROVER_TRY(const bool can_travel, call_.marshal(number, arguments, memory_));
    if (!can_travel) return Served::kNeedsHome;
  } else {
    call_.set_plain(number, without_unused(number, arguments));
  }
  const CallRequest& request = call_.request();
  DROVER_CHECK(home_.send_for_child(FrameType::kChildCall,
                                    ChildCall::encode_head(pid_, actions_, request), request.data));
  return Served::kSent;
}

Result<std::int64_t> ChildCalls::apply(const CallReply& reply) const {
  const Status written = call_.write_results(reply, memory_);
  if (!written && written.error().code != EFAULT) return written.error();
  return written ? reply.result : -EFAULT;
}

Status ChildCalls::go_on_with(std::int64_t result) const {
  DROVER_TRY(Registers r, thread_.registers());
  r.rax = static_cast<std::uint64_t>(result);
  r.orig_rax = kInNoCall;
  DROVER_CHECK(thread_.set_registers(r));
  return thread_.resume_to_syscall();
}

/// `int $0x80` has other numbers and arguments.
bool ChildCalls::is_by_syscall_instruction(const Registers& call) const {
  constexpr std::uint16_t kSyscallInstruction = 0x050f;
  const auto code = memory_.read_record<std::uint16_t>(ForeignAddress(call.rip - 2));
  return code && *code == kSyscallInstruction;
}

Result<ChildCalls::Served> ChildCalls::answer(std::int64_t result) const {
  DROVER_CHECK(go_on_with(result));
  return Served::kAnswered;
}

/// rt_sigaction(2). Nothing if it is left to home: a bad pointer, or to ignore SIGTRAP.
std::optional<std::int64_t> ChildCalls::change_action(const CallArguments& a) {
  const auto signal = static_cast<int>(a[0]);
  const bool is_fixed = signal == SIGKILL || signal == SIGSTOP;
  if (!is_signal(signal) || a[3] != sizeof(SignalMask) || (is_fixed && a[1] != 0)) return -EINVAL;
  KernelSigaction& action = actions_[static_cast<std::size_t>(signal - 1)];
  KernelSigaction next = action;
  const auto into = std::as_writable_bytes(std::span(&next, 1));
  if (a[1] != 0 && memory_.read_as_process(ForeignAddress(a[1]), into) != sizeof next)
    return std::nullopt;
  if (signal == SIGTRAP && next.handler == kSigIgn) return std::nullopt;
  const auto before = std::as_bytes(std::span(&action, 1));
  if (a[2] != 0 && !memory_.write_as_process(ForeignAddress(a[2]), before)) return std::nullopt;
  action = next;
  return 0;
}

}  // namespace drover
