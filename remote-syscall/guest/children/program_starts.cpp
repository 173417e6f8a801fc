// The calls by which a thread of a body starts a program (docs/protocol.md, "Starting programs").
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/guest/threads/thread_supervisor.h"

namespace drover {

// A program inherits that SIGTRAP is ignored, but each trap of ours in P ends that
// (force_sig_info_to_task in the kernel's kernel/signal.c).
bool ThreadSupervisor::can_start_programs() const {
  return home_.starts_programs() && body_.actions[SIGTRAP - 1].handler != kSigIgn;
}

Status ThreadSupervisor::clone(int number, const CallArguments& arguments) {
  const auto child = WantedChild::of_call(number, arguments, body_);
  if (!child) return creator_.begin(number, arguments);
  if (!can_start_programs()) return control_.need_home(number);
  DROVER_CHECK(shortcuts_.before_forwarding({number, arguments, thread_}));
  return child->is_by_fork() ? fork_.ask(number, *child) : vfork_.ask(number, *child);
}

// If it succeeds, no reply comes and the body is discarded: so nothing may be left here that the
// new program, or others, would get.
Status ThreadSupervisor::exec(int number, const CallArguments& arguments) {
  const bool leaves_nothing = body_.threads.size() == 1 && signals_.undelivered().empty() &&
                              !ends_in_memory_at_home(body_, thread_);
  if (!can_start_programs() || !leaves_nothing) return control_.need_home(number);
  DROVER_CHECK(cpu_.tell());
  DROVER_CHECK(shortcuts_.tell_counts());
  return forward(number, arguments);
}

}  // namespace drover
