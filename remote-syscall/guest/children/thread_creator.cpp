#include "remote-syscall/guest/children/thread_creator.h"

#include <sched.h>

#include "common/log.h"
#include "common/process/injection/new_thread.h"

namespace drover {

Status ThreadCreator::begin(int number, const CallArguments& arguments) {
  const auto wanted = WantedThread::of_call(number, arguments, body_.memory);
  if (!wanted) return control_.need_home(number);
  const auto writes_at_home = [&](std::uint64_t flag, std::uint64_t address) {
    const ForeignAddress id(address);
    return (wanted->arguments.flags & flag) != 0 && body_.has_at_home({id, id + sizeof(pid_t)});
  };
  if (writes_at_home(CLONE_PARENT_SETTID, wanted->arguments.parent_tid) ||
      writes_at_home(CLONE_CHILD_SETTID, wanted->arguments.child_tid)) {
    return control_.need_home(number);
  }
  wanted_ = *wanted;
  call_.set_plain(number, {wanted->arguments.flags});
  return call_.send();
}

// The kernel makes it by the program's own arguments, in a call of ours.
Status ThreadCreator::finish(std::int32_t home_tid) {
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  DROVER_CHECK(body_.instruction_traps.remove(body_));
  const TracedThread& maker = thread_.thread;
  DROVER_TRY(Registers r, maker.registers());
  DROVER_TRY(const NewThread made,
             make_thread(maker, body_.memory, body_.scratch, wanted_.arguments, home_tid));
  if (made.result < 0) return report_failure(home_tid, made.result);

  DROVER_TRY(const Registers born, made.thread.registers());
  DROVER_CHECK(made.thread.set_registers(wanted_.registers(r, born)));
  body_.threads.push_back({made.thread.tid(), home_tid, made.thread, wanted_.clear_child_tid,
                           thread_.declared_mask, 0, thread_.schedule});
  r.rax = static_cast<std::uint64_t>(home_tid);
  r.orig_rax = static_cast<std::uint64_t>(-1);
  DROVER_CHECK(maker.set_registers(r));
  return control_.run();
}

// For a reason of this node: at home the call is made anew, and P's thread has never been.
Status ThreadCreator::report_failure(std::int32_t home_tid, std::int64_t why) {
  log_warn("cannot create thread {} of the remote process: errno {}", home_tid, -why);
  DROVER_CHECK(home_.send_thread_not_made(home_tid));
  return home_.send_need_home(call_.request().number);
}

}  // namespace drover
