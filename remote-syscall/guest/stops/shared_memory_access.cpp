#include "remote-syscall/guest/stops/shared_memory_access.h"

#include <cerrno>
#include <cstdint>
#include <span>
#include <utility>

#include "common/process/threads/robust_list.h"
#include "remote-syscall/guest/memory/process_reader.h"

namespace drover {

bool SharedMemoryAccess::is_cause_of(const siginfo_t& info) const {
  const ForeignAddress at(reinterpret_cast<std::uint64_t>(info.si_addr));
  return info.si_signo == SIGBUS && info.si_code == BUS_ADRERR && body_.has_at_home({at, at + 1});
}

Status SharedMemoryAccess::begin() {
  DROVER_CHECK(block_bus_errors_again());
  if (state_.is(RunState::kFreezing)) {
    state_.enter(RunState::kFrozen);
    return {};
  }
  const TracedThread& thread = thread_.thread;
  MemoryAccess access;
  Instruction& instruction = access.instruction;
  DROVER_TRY(instruction.registers, thread.registers());
  run_ = run_at(instruction.registers);
  if (run_) {
    access.run = run_->code();
    return execute(access);
  }
  const std::span<std::byte> code = std::span(instruction.code).first(Instruction::kMostBytes);
  DROVER_CHECK(body_.memory.read_some(ForeignAddress(instruction.registers.rip), code));
  if (!can_be_executed_elsewhere(instruction)) return stay_for_home();
  DROVER_TRY(Bytes state, thread.extended_state());
  auto at_home = body_.as_at_home(std::move(state));
  if (!at_home) return stay_for_home();
  instruction.extended_state = *std::move(at_home);
  return execute(access);
}

Status SharedMemoryAccess::finish(const MemoryAccessed& answer, bool stays_stopped) {
  if (!state_.is(RunState::kInAccess)) return malformed("unexpected reply to a memory access");
  state_.enter(RunState::kRunning);
  const TracedThread& thread = thread_.thread;
  switch (answer.end) {
    case MemoryAccessed::End::kDone: {
      const Status done = take_state(answer.instruction);
      if (!done) return done.error().code == ESRCH ? Status{} : done;  // it is being killed
      break;
    }
    case MemoryAccessed::End::kNotYet:
      break;
    case MemoryAccessed::End::kHeld:
      state_.enter(RunState::kFrozen);
      return {};
    case MemoryAccessed::End::kGoHome:
      return stay_for_home();
  }
  if (!stays_stopped) return thread.resume();
  state_.enter(RunState::kFrozen);
  return {};
}

// A replay has no shortcuts: it makes the request, and finds the answer in the journal.
Status SharedMemoryAccess::execute(MemoryAccess& access) {
  access.tid = thread_.home_tid;
  access.signals_seen = home_.counters().signals_seen;
  DROVER_TRY(const auto registers, shortcuts_.execute(access));
  // No kernel would free a robust mutex in home's memory if its owner were killed on this node.
  // Shortcuts never lock a mutex, so only an access that goes home needs the check.
  if (!registers && holds_robust_futex_in(body_.stays_home, thread_.tid, body_.memory))
    return stay_for_home();
  state_.enter(RunState::kInAccess);
  if (!registers) return home_.send_access(access);
  MemoryAccessed answer{access.tid, MemoryAccessed::End::kDone, {}};
  answer.instruction.registers = *registers;
  if (body_.journal != nullptr) body_.journal->note_access(access.encode(), answer.encode());
  return finish(answer, /*stays_stopped=*/false);
}

// The rights to memory with protection keys are in the extended state, which a run goes without.
std::optional<AccessRun> SharedMemoryAccess::run_at(const Registers& registers) const {
  if (body_.protection_keys != 0) return std::nullopt;
  ProcessReader code(body_.memory);
  return AccessRun::at(registers, code, body_.stays_home);
}

Status SharedMemoryAccess::take_state(const Instruction& done) const {
  Registers registers = done.registers;
  if (run_) {
    DROVER_TRY(const Registers before, thread_.thread.registers());
    const auto next = run_->goes_on_with(before, registers);
    if (!next) return malformed("memory access: it has ended inside an instruction");
    registers = *next;
  } else {
    DROVER_TRY(const Bytes state, body_.as_here(done.extended_state));
    DROVER_CHECK(thread_.thread.set_extended_state(state));
  }
  return thread_.thread.set_registers(registers);
}

/// A fault that is blocked the kernel delivers nevertheless, and unblocks it for good; it forgets
/// the handler, too (force_sig_info_to_task in its signal.c).
Status SharedMemoryAccess::block_bus_errors_again() {
  if ((thread_.declared_mask & signal_bit(SIGBUS)) == 0) return {};
  body_.lacks_bus_handler = true;
  DROVER_TRY(const SignalMask mask, thread_.thread.signal_mask());
  return thread_.thread.set_signal_mask(mask | signal_bit(SIGBUS));
}

/// It touches the memory anew when it runs again, at home.
Status SharedMemoryAccess::stay_for_home() {
  state_.enter(RunState::kFrozen);
  return home_.send_need_home(NeedHome::kSharedMemory);
}

}  // namespace drover
