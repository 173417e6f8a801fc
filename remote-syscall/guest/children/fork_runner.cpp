#include "remote-syscall/guest/children/fork_runner.h"

#include <fcntl.h>
#include <linux/sched.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <bit>
#include <string>

#include "common/log.h"
#include "common/process/injection/new_thread.h"
#include "common/process/time/cpu_time.h"
#include "remote-syscall/guest/cpu/cpu_faults.h"

namespace drover {
namespace {

/// What the child would store there could not be taken back.
bool may_write_shared_memory(pid_t pid) {
  const auto maps = read_proc_file("/proc/" + std::to_string(pid) + "/maps");
  const auto areas = maps ? parse_maps(*maps) : maps.error();
  return !areas || std::ranges::any_of(*areas, [](const MemoryArea& area) {
    return area.shared && (area.protection & PROT_WRITE) != 0;
  });
}

bool names_null_device(const ForeignMemory& memory, std::uint64_t address) {
  constexpr auto kName = std::to_array("/dev/null");
  const auto name =
      memory.read_record<std::remove_const_t<decltype(kName)>>(ForeignAddress(address));
  return name && *name == kName;
}

/// CallFlag::kEndsWithChild, also where a row cannot say it.
bool ends_with_child(int number, const CallArguments& a, const ForeignMemory& memory,
                     std::int32_t pid) {
  const auto is_itself = [pid](std::uint64_t id) {
    return static_cast<pid_t>(id) == 0 || static_cast<pid_t>(id) == pid;
  };
  switch (number) {
    case SYS_setpgid:
      return is_itself(a[0]) && is_itself(a[1]);
    case SYS_prlimit64:
      return is_itself(a[0]);
    case SYS_setpriority:
      return a[0] == PRIO_PROCESS && is_itself(a[1]);
    case SYS_lseek:
      return a[1] == 0 && a[2] == SEEK_CUR;
    case SYS_open:
      return names_null_device(memory, a[0]);
    case SYS_openat:
      return names_null_device(memory, a[1]);
    default:
      return call_has(number, a, CallFlag::kEndsWithChild);
  }
}

}  // namespace

Status ForkRunner::ask(int number, const WantedChild& wanted) {
  if (may_write_shared_memory(body_.pid)) return control_.need_home(number);
  number_ = number;
  wanted_ = wanted;
  call_.set_plain(number, {wanted.flags, wanted.exit_signal});
  return call_.send();
}

Status ForkRunner::begin(std::int64_t result) {
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  state_.enter(RunState::kInCallStopped);
  pid_ = std::bit_cast<MadeChild>(result).pid;
  return unless_failed(make_copy(*pid_));
}

// It is the body's sibling, so that the body gets no SIGCHLD from this kernel; and it has the pid
// of the child at home, which the kernel stores for the C library.
Status ForkRunner::make_copy(std::int32_t pid) {
  DROVER_TRY(Registers r, thread_.thread.registers());
  clone_args arguments{};
  arguments.flags = wanted_.flags | CLONE_PARENT;
  arguments.child_tid = wanted_.child_tid.value();
  DROVER_TRY(const NewThread made,
             make_thread(thread_.thread, body_.memory, body_.scratch, arguments, pid));
  if (made.result < 0) return Error{static_cast<int>(-made.result), "copy the remote process"};
  copy_ = Copy{made.thread, ForeignMemory(made.thread.tid(), {})};
  // Another thread may have mapped some since it was asked for.
  if (body_.threads.size() > 1 && may_write_shared_memory(made.thread.tid())) return give_up();
  calls_.emplace(pid, copy_->thread, copy_->memory, body_, home_, call_);
  r.rax = 0;
  r.orig_rax = kInNoCall;
  DROVER_CHECK(copy_->thread.set_registers(r));
  return copy_->thread.resume_to_syscall();
}

Status ForkRunner::look() {
  std::erase_if(dying_, [](const TracedThread& copy) {
    const auto stop = copy.poll();
    return !stop || (*stop && (*stop)->gone());
  });
  return copy_ ? unless_failed(follow_copy()) : Status{};
}

Status ForkRunner::follow_copy() {
  DROVER_TRY(const std::optional<Stop> stop, copy_->thread.poll());
  if (!stop) return {};
  if (stop->gone()) copy_.reset();  // its pid may be another's by now
  if (stop->kind == Stop::Kind::kSignal) return on_signal();
  if (stop->kind != Stop::Kind::kSyscall) return give_up();
  DROVER_TRY(const bool begins, copy_->thread.begins_call());
  return begins ? on_call_begins() : copy_->thread.resume_to_syscall();
}

// What a forced signal does to the copy's mask and actions is of no account: home has the child's.
Status ForkRunner::on_signal() {
  DROVER_TRY(const siginfo_t info, copy_->thread.signal_info());
  DROVER_TRY(const CpuFault fault,
             take_cpu_fault(body_.home_cpu, copy_->memory, copy_->thread, info));
  return fault == CpuFault::kEmulated ? copy_->thread.resume_to_syscall() : give_up();
}

Status ForkRunner::on_call_begins() {
  DROVER_TRY(Registers r, copy_->thread.registers());
  DROVER_CHECK(body_.vdso_hooks.make_real_call(copy_->thread, r));
  const auto number = static_cast<int>(r.orig_rax);
  // The C library does that in every child. The list is of no use without threads.
  const bool is_void = number == SYS_set_robust_list;
  const bool is_allowed = is_void || ends_with_child(number, arguments_in(r), copy_->memory, *pid_);
  if (!is_allowed || ++copy_->calls > kMostCalls) return give_up();
  if (calls_->is_local(r)) return copy_->thread.resume_to_syscall();
  DROVER_TRY(const std::optional<Stop> end, calls_->skip());
  if (end) copy_.reset();
  if (end) return give_up();
  if (is_void) return calls_->go_on_with(0);
  DROVER_TRY(const ChildCalls::Served served, calls_->serve(r));
  copy_->is_in_call = served == ChildCalls::Served::kSent;
  return served == ChildCalls::Served::kNeedsHome ? give_up() : Status{};
}

Status ForkRunner::on_reply(const ChildReply& message) {
  if (message.end == ChildReply::End::kOver || message.end == ChildReply::End::kUndone)
    return end(message.end == ChildReply::End::kUndone);
  if (!copy_) return {};
  if (!copy_->is_in_call) return malformed("unexpected reply to a child's system call");
  copy_->is_in_call = false;
  // Home holds a call only if it is about to recall the process.
  if (message.end == ChildReply::End::kDone) return unless_failed(pass_on(message.reply));
  return give_up();
}

Status ForkRunner::pass_on(const CallReply& reply) {
  DROVER_TRY(const std::int64_t result, calls_->apply(reply));
  return calls_->go_on_with(result);
}

Status ForkRunner::check_progress() {
  if (!copy_ || copy_->is_in_call) return {};
  const auto used = cpu_time_of_process(copy_->thread.tid());
  const bool is_modest = used && std::chrono::nanoseconds(used->runtime) <= kMostCpuTime;
  return is_modest ? Status{} : give_up();
}

Status ForkRunner::remind_home() {
  return pid_ && !copy_ ? home_.send_need_home(number_) : Status{};
}

// What goes wrong with the copy costs its parent no more than a homecoming.
Status ForkRunner::unless_failed(const Status& step) {
  if (step) return {};
  log_warn("cannot run a child of fork: {}", step.error().message());
  return give_up();
}

Status ForkRunner::give_up() {
  kill_copy();
  return home_.send_need_home(number_);
}

// A parent whose fork is undone stays frozen before the call, which it makes anew wherever it runs.
Status ForkRunner::end(bool is_undone) {
  kill_copy();
  const std::int32_t pid = *std::exchange(pid_, std::nullopt);
  if (state_.gone()) return {};
  state_.enter(RunState::kFrozen);
  if (is_undone) return {};
  DROVER_TRY(Registers r, thread_.thread.registers());
  r.rax = static_cast<std::uint64_t>(pid);
  r.orig_rax = kInNoCall;
  DROVER_CHECK(thread_.thread.set_registers(r));
  return control_.run();
}

// Its pid is its own until we have heard of its end.
void ForkRunner::kill_copy() {
  calls_.reset();
  if (!copy_) return;
  kill(copy_->thread.tid(), SIGKILL);
  dying_.push_back(copy_->thread);
  copy_.reset();
}

}  // namespace drover
