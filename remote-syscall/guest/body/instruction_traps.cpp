// Results and flags: Intel SDM vol. 2B.
#include "remote-syscall/guest/body/instruction_traps.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/random.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/process/injection/injection.h"
#include "remote-syscall/decoded_instruction.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {
namespace {

constexpr std::size_t kBreakpoints = 4, kDebugControl = 7;

bool set_debug_register(pid_t tid, std::size_t index, std::uint64_t value) {
  return ptrace(PTRACE_POKEUSER, tid, offsetof(user, u_debugreg) + index * sizeof value, value) ==
         0;
}

// The mode is a flag of the thread (TIF_NOTSC in the kernel's arch/x86/kernel/process.c), which a
// new one inherits.
Status set_tsc_mode(const Body& body, const BodyThread& thread, std::uint64_t mode) {
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread, body.scratch));
  DROVER_CHECK(injection.call("prctl(PR_SET_TSC)", SYS_prctl, {PR_SET_TSC, mode}));
  return injection.end();
}

/// Whether it is RDTSC or RDTSCP. `settle` says what becomes of a new value.
template <class Settle>
Result<bool> emulate_counter(const DecodedInstruction& code, Registers& r, Settle settle) {
  const bool tells_cpu = code.mnemonic == ZYDIS_MNEMONIC_RDTSCP;
  if (code.mnemonic != ZYDIS_MNEMONIC_RDTSC && !tells_cpu) return false;
  unsigned cpu = 0;
  DROVER_TRY(const std::uint64_t count,
             settle(tells_cpu ? __builtin_ia32_rdtscp(&cpu) : __builtin_ia32_rdtsc()));
  r.rax = count & UINT32_MAX;
  r.rdx = count >> 32;
  if (tells_cpu) r.rcx = cpu;
  r.rip += code.length;
  return true;
}

/// The same for RDRAND and RDSEED, which always succeed.
template <class Settle>
bool emulate_random(const DecodedInstruction& code, Registers& r, Settle settle) {
  constexpr std::uint64_t kCarry = 1, kArithmeticFlags = 0x8d5, kResumeFlag = 1 << 16;
  std::uint64_t value = 0;
  if (!code.is_one_of({ZYDIS_MNEMONIC_RDRAND, ZYDIS_MNEMONIC_RDSEED}) ||
      getrandom(&value, sizeof value, 0) != sizeof value)
    return false;
  value = settle(value);
  auto& target = r.*kGeneralRegisters.at(register_number(code.operands[0].reg.value));
  if (code.operand_width == 16)
    target = (target & ~std::uint64_t{UINT16_MAX}) | (value & UINT16_MAX);
  else
    target = code.operand_width == 64 ? value : value & UINT32_MAX;
  r.eflags = (r.eflags & ~(kArithmeticFlags | kResumeFlag)) | kCarry;
  r.rip += code.length;
  return true;
}

}  // namespace

Status InstructionTraps::set(const Body& body, std::vector<RandomSite> sites) {
  if (!are_set_) DROVER_CHECK(set_tsc_mode(body, body.leader(), PR_TSC_SIGSEGV));
  are_set_ = has_all_sites_ = true;
  sites_.clear();
  add(body, sites);
  return {};
}

void InstructionTraps::add(const Body& body, const std::vector<RandomSite>& sites) {
  if (sites.empty()) return;
  for (const RandomSite& site : sites)
    if (std::ranges::count(sites_, site) == 0) sites_.push_back(site);
  if (sites_.size() > kBreakpoints) std::erase_if(sites_, std::mem_fn(&RandomSite::is_fallback));
  if (sites_.size() > kBreakpoints) {
    sites_.resize(kBreakpoints);
    has_all_sites_ = false;
  }
  if (!set_breakpoints(body)) has_all_sites_ = false;
}

Status InstructionTraps::remove(const Body& body) {
  if (!are_set_) return {};
  if (!replays_counter(body)) DROVER_CHECK(set_tsc_mode(body, body.leader(), PR_TSC_ENABLE));
  are_set_ = false;
  sites_.clear();
  set_breakpoints(body);
  return {};
}

Status InstructionTraps::trap_counter_in_replay(const Body& body) {
  were_in_replay_ = true;
  for (const BodyThread& thread : body.threads)
    DROVER_CHECK(set_tsc_mode(body, thread, PR_TSC_SIGSEGV));
  return {};
}

Result<bool> InstructionTraps::take(const Body& body, const BodyThread& thread,
                                    const siginfo_t& info) {
  const bool is_breakpoint = are_set_ && info.si_signo == SIGTRAP && info.si_code == TRAP_HWBKPT;
  const bool is_fault =
      (are_set_ || were_in_replay_) && info.si_signo == SIGSEGV && info.si_code == SI_KERNEL;
  if (!is_breakpoint && !is_fault) return false;
  DROVER_TRY(Registers r, thread.thread.registers());
  const ForeignAddress site(r.rip);
  const auto code = DecodedInstruction::at(body.memory, site).value_or(DecodedInstruction{});
  const auto draw = [&](std::uint64_t fresh) {
    return body.journal->settle_instruction(site, fresh);
  };
  const auto read = [&](std::uint64_t fresh) { return read_counter(body, thread, site, fresh); };
  DROVER_TRY(const bool is_emulated,
             is_breakpoint ? emulate_random(code, r, draw) : emulate_counter(code, r, read));
  // Under a breakpoint other code may have been mapped, which the CPU executes now.
  if (!is_emulated && !is_breakpoint) return false;
  if (is_emulated) DROVER_CHECK(thread.thread.set_registers(r));
  if (are_set_) DROVER_CHECK(count_trap(body));
  return true;
}

Result<std::uint64_t> InstructionTraps::read_counter(const Body& body, const BodyThread& thread,
                                                     ForeignAddress site,
                                                     std::uint64_t fresh) const {
  if (are_set_ || replays_counter(body)) return body.journal->settle_counter(thread, site, fresh);
  DROVER_CHECK(set_tsc_mode(body, thread, PR_TSC_ENABLE));
  return fresh;
}

bool InstructionTraps::replays_counter(const Body& body) const {
  return were_in_replay_ && !is_counter_released_ && body.journal->is_replay() &&
         body.vdso_hooks.has_clocks();
}

// The first on a node waits for an RCU grace period (kernel/events/core.c, account_event).
bool InstructionTraps::set_breakpoints(const Body& body) const {
  std::uint64_t enabled = 0;
  for (std::size_t i = 0; i < sites_.size(); ++i) {
    if (!set_debug_register(body.pid, i, sites_[i].address.value())) return false;
    enabled |= std::uint64_t{1} << 2 * i;
  }
  return set_debug_register(body.pid, kDebugControl, enabled);
}

// A replay does not wait where the program has, so it repeats them faster. Once it has had a result
// that the journal lacks, no later one is to be recorded: the next replay would get that instead.
Status InstructionTraps::count_trap(const Body& body) {
  if (body.journal->has_drawn()) return remove(body);
  if (body.vdso_hooks.has_clocks() && (body.journal->is_replay() || budget_.admit())) return {};
  budget_.rest();
  return remove(body);
}

}  // namespace drover
