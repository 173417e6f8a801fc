// The calls by which a process that is away starts a program (docs/protocol.md, "Starting
// programs").
#include <sys/ptrace.h>

#include "remote-syscall/home/calls/dispatcher.h"
#include "remote-syscall/home/children/vfork_children.h"

namespace drover {

// The child's calls are in its parent's room, and we do not wait for them.
Status HomeDispatcher::make_child() {
  if (process_->rooms.is_common(thread_->scratch())) return call_->reply(CallEnd::kGoHome, 0);
  if (process_->children->awaited()) return call_->reply(CallEnd::kHeld, kErestartnointr);
  DROVER_TRY(const std::int64_t result, process_->children->make(*thread_, call_->request()));
  process_->files.note_child();
  return call_->reply(CallEnd::kDone, result, result);
}

// The new program inherits timers and signals that wait: none may be with us. About its privileges
// see hollow_child.h.
Status HomeDispatcher::exec() {
  const bool p_has_all = process_->threads->size() == 1 && !process_->timers.any() &&
                         signals_->untold().empty() && !monitor_->keeps_signals();
  // With lost output, the exit status of the new program could be 0.
  if (!p_has_all || process_->writes.unwritten().loss()) return call_->reply(CallEnd::kGoHome, 0);
  DROVER_CHECK(thread_->thread().set_options(PTRACE_O_EXITKILL | PTRACE_O_TRACESYSGOOD |
                                             PTRACE_O_TRACEEXEC));
  process_->exec_call = call_->request().number;
  return execute_in_p(false);
}

}  // namespace drover
