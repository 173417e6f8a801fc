// What a thread of a body does with memory that stays home (memory_access.h), or is a file's there.
#include <linux/futex.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/process/memory_map.h"
#include "remote-syscall/guest/thread_supervisor.h"

namespace drover {
namespace {

int futex_operation(const seccomp_notif& call) {
  return static_cast<int>(call.data.args[1]) & FUTEX_CMD_MASK;
}

bool has_second_futex(int operation) {
  return operation == FUTEX_REQUEUE || operation == FUTEX_CMP_REQUEUE || operation == FUTEX_WAKE_OP;
}

/// The addresses among the arguments of a local call that the filter holds (filter.h). In the
/// other registers is whatever the program has left there.
std::vector<std::uint64_t> addresses_in(const seccomp_notif& call) {
  const auto& a = call.data.args;
  switch (call.data.nr) {
    case SYS_futex: {
      const int operation = futex_operation(call);
      if (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET) return {a[0], a[3]};
      if (has_second_futex(operation)) return {a[0], a[4]};
      return {a[0]};
    }
    case SYS_clock_gettime:
      return {a[1]};
    case SYS_gettimeofday:
    case SYS_getcpu:
      return {a[0], a[1]};
    case SYS_time:
    case SYS_getrandom:
      return {a[0]};
    default:
      return {};
  }
}

}  // namespace

/// One of ours: an empty file stands there.
bool ThreadSupervisor::touches_memory_at_home(const siginfo_t& info) const {
  const ForeignAddress at(reinterpret_cast<std::uint64_t>(info.si_addr));
  return info.si_signo == SIGBUS && info.si_code == BUS_ADRERR && body_->has_at_home({at, at + 1});
}

Status ThreadSupervisor::access_at_home() {
  DROVER_CHECK(block_bus_errors_again());
  if (state_ == State::kFreezing) {
    state_ = State::kFrozen;
    return {};
  }
  const TracedThread& thread = thread_->thread;
  MemoryAccess access;
  Instruction& instruction = access.instruction;
  DROVER_TRY(instruction.registers, thread.registers());
  const std::span<std::byte> code = std::span(instruction.code).first(Instruction::kMostBytes);
  DROVER_CHECK(body_->memory.read_some(ForeignAddress(instruction.registers.rip), code));
  if (!can_be_executed_elsewhere(instruction)) return stay_for_home();
  DROVER_TRY(Bytes state, thread.extended_state());
  auto at_home = body_->as_at_home(std::move(state));
  if (!at_home) return stay_for_home();
  instruction.extended_state = *std::move(at_home);
  access.tid = thread_->home_tid;
  access.signals_seen = said_seen_ = signals_seen_;
  state_ = State::kInAccess;
  return channel_->send(type(FrameType::kAccess), access.encode());
}

/// A fault that is blocked the kernel delivers nevertheless, and unblocks it for good; it forgets
/// the handler, too (force_sig_info_to_task in its signal.c).
Status ThreadSupervisor::block_bus_errors_again() {
  if ((thread_->declared_mask & signal_bit(SIGBUS)) == 0) return {};
  body_->lacks_bus_handler = true;
  DROVER_TRY(const SignalMask mask, thread_->thread.signal_mask());
  return thread_->thread.set_signal_mask(mask | signal_bit(SIGBUS));
}

/// It touches the memory anew when it runs again, at home.
Status ThreadSupervisor::stay_for_home() {
  state_ = State::kFrozen;
  return channel_->send(type(FrameType::kNeedHome),
                        encode_record(NeedHome{thread_->home_tid, NeedHome::kSharedMemory}));
}

Status ThreadSupervisor::on_accessed(const MemoryAccessed& answer) {
  if (state_ != State::kInAccess) return refusal("an answer to no access to memory");
  state_ = State::kRunning;
  const TracedThread& thread = thread_->thread;
  switch (answer.end) {
    case MemoryAccessed::End::kDone: {
      DROVER_TRY(const Bytes state, body_->as_here(answer.instruction.extended_state));
      Status done = thread.set_extended_state(state);
      if (done) done = thread.set_registers(answer.instruction.registers);
      if (!done) return done.error().code == ESRCH ? Status{} : done;  // it is being killed
      break;
    }
    case MemoryAccessed::End::kNotYet:
      break;
    case MemoryAccessed::End::kHeld:
      state_ = State::kFrozen;
      return {};
    case MemoryAccessed::End::kGoHome:
      return stay_for_home();
  }
  return thread.resume();
}

/// Whether a call that would be local is about memory that is not here.
bool ThreadSupervisor::names_memory_at_home(const seccomp_notif& call) const {
  CallArguments arguments;
  std::copy(std::begin(call.data.args), std::end(call.data.args), arguments.begin());
  return !body_->stays_home.empty() &&
         classify_call(call.data.nr, arguments, body_->home_pid) == CallClass::kLocal &&
         std::ranges::any_of(addresses_in(call), [&](std::uint64_t address) {
           return body_->has_at_home({ForeignAddress(address), ForeignAddress(address + 1)});
         });
}

/// A futex is waited for and woken in P. One that has a second one may have it in memory that is
/// here, and is left to home, as is all else.
Status ThreadSupervisor::use_memory_at_home(const seccomp_notif& call) {
  const bool in_p = call.data.nr == SYS_futex && !has_second_futex(futex_operation(call));
  return in_p ? forward(call) : need_home(call.data.nr);
}

/// mremap(2) is how realloc(3) grows a large block, so the kernel is asked for the mappings only if
/// there may be a file's. With MREMAP_FIXED it may take along those behind the first (Linux 6.17).
Status ThreadSupervisor::remap(const seccomp_notif& call) {
  const ForeignAddress start(call.data.args[0]);
  const auto may_be_of_file = [&] {
    return std::ranges::any_of(body_->file_mappings, [&](const ForeignRange& range) {
      return range.end > start && (range.start <= start || range.start - start < call.data.args[1]);
    });
  };
  if (may_be_of_file()) {
    const auto maps = read_proc_file("/proc/" + std::to_string(body_->pid) + "/maps");
    if (const auto areas = maps ? parse_maps(*maps) : maps.error())
      body_->note_file_mappings(*areas);
  }
  return may_be_of_file() ? need_home(call.data.nr) : let_through(call.id);
}

/// Whether the call under way is to write there.
bool ThreadSupervisor::writes_memory_at_home() const {
  return std::ranges::any_of(call_.request.outs, [&](const OutRange& out) {
    return out.capacity > 0 &&
           body_->has_at_home({out.destination, out.destination + out.capacity});
  });
}

}  // namespace drover
