// Encodings and flags: Intel SDM vol. 2B.
#include "remote-syscall/guest/body/instruction_traps.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/random.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/process/injection/injection.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {
namespace {

constexpr std::size_t kBreakpoints = 4, kDebugControl = 7;

/// By their numbers in an instruction.
constexpr std::array kGeneralRegisters{
    &Registers::rax, &Registers::rcx, &Registers::rdx, &Registers::rbx,
    &Registers::rsp, &Registers::rbp, &Registers::rsi, &Registers::rdi,
    &Registers::r8,  &Registers::r9,  &Registers::r10, &Registers::r11,
    &Registers::r12, &Registers::r13, &Registers::r14, &Registers::r15};

using TrappedCode = std::array<std::uint8_t, 4>;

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
Result<bool> emulate_counter(const TrappedCode& code, Registers& r, Settle settle) {
  const bool tells_cpu = code[1] == 0x01 && code[2] == 0xf9;
  if (code[0] != 0x0f || (code[1] != 0x31 && !tells_cpu)) return false;
  unsigned cpu = 0;
  DROVER_TRY(const std::uint64_t count,
             settle(tells_cpu ? __builtin_ia32_rdtscp(&cpu) : __builtin_ia32_rdtsc()));
  r.rax = count & UINT32_MAX;
  r.rdx = count >> 32;
  if (tells_cpu) r.rcx = cpu;
  r.rip += tells_cpu ? 3 : 2;
  return true;
}

/// The same for RDRAND and RDSEED, which always succeed.
template <class Settle>
bool emulate_random(const TrappedCode& code, Registers& r, Settle settle) {
  constexpr std::uint8_t kSixteenBits = 0x66, kRexWide = 8, kRexHigh = 1;
  constexpr std::uint64_t kCarry = 1, kArithmeticFlags = 0x8d5, kResumeFlag = 1 << 16;
  const std::uint8_t rex = (code[0] & 0xf0) == 0x40 ? code[0] : 0;
  const std::size_t at = rex != 0 || code[0] == kSixteenBits ? 1 : 0;
  std::uint64_t value = 0;
  if (code.at(at) != 0x0f || code.at(at + 1) != 0xc7 || code.at(at + 2) < 0xf0 ||
      getrandom(&value, sizeof value, 0) != sizeof value)
    return false;
  value = settle(value);
  auto& target = r.*kGeneralRegisters.at((code.at(at + 2) & 7U) + 8U * (rex & kRexHigh));
  if (code[0] == kSixteenBits)
    target = (target & ~std::uint64_t{UINT16_MAX}) | (value & UINT16_MAX);
  else
    target = (rex & kRexWide) != 0 ? value : value & UINT32_MAX;
  r.eflags = (r.eflags & ~(kArithmeticFlags | kResumeFlag)) | kCarry;
  r.rip += at + 3;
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
  TrappedCode code{};
  static_cast<void>(body.memory.read_some(site, std::as_writable_bytes(std::span(code))));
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
  return were_in_replay_ && body.journal->is_replay() && body.vdso_hooks.has_clocks();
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
