#include "remote-syscall/access_run.h"

#include <algorithm>
#include <array>

#include "remote-syscall/decoded_instruction.h"
#include "remote-syscall/memory_access.h"

namespace drover {
namespace {

constexpr std::size_t kMostRunSteps = 24;
/// An exit is a trap and a byte more, so that where it stops is not where the next one begins.
constexpr std::array kRunExit = {std::byte{0xcc}, std::byte{0x90}};
constexpr std::size_t kShortJumpSize = 2;
static_assert(MemoryAccess::kMostRunBytes <= 128, "a short jump reaches every exit");

/// An instruction of a run.
struct RunStep {
  enum Kind : std::uint8_t { kPlain, kAccess, kBranch, kJump };
  Kind kind = kPlain;
  ForeignAddress address;
  Bytes code;
  RegisterSet may_change;
  RegisterSet reads;  // with those that it may leave unchanged, of the above
  // kAccess: `size` bytes at a register plus `displacement`. Jumps: `displacement` from their end.
  unsigned base = 0;
  std::int64_t displacement = 0;
  std::uint64_t size = 0;
  unsigned condition = 0;  // of a kBranch
  std::optional<WordAccess::Kind> word_kind;
  unsigned operand = 0;  // the register that it loads, or stores from

  ForeignAddress end() const { return address + code.size(); }
  ForeignAddress target() const { return end() + static_cast<std::uint64_t>(displacement); }
  /// Of what a run has for it.
  std::size_t size_in_run() const {
    return kind == kBranch ? kShortJumpSize + kRunExit.size() : kind == kJump ? 0 : code.size();
  }
};

/// The allow-list has the common integer instructions on 32 and 64 bits, with no prefixes but one
/// LOCK and one REX. Whatever it lacks is sent home alone, which is only slower.
std::optional<RunStep::Kind> allowed_kind(const DecodedInstruction& code) {
  const auto has = [&](ZydisInstructionAttributes what) { return (code.attributes & what) != 0; };
  if (code.encoding != ZYDIS_INSTRUCTION_ENCODING_LEGACY || code.operand_width < 32 ||
      code.raw.prefix_count != has(ZYDIS_ATTRIB_HAS_LOCK) + has(ZYDIS_ATTRIB_HAS_REX))
    return std::nullopt;
  if (code.mnemonic == ZYDIS_MNEMONIC_JMP && code.raw.imm[0].is_relative) return RunStep::kJump;
  // Of the conditional jumps, LOOP, JRCXZ and XBEGIN have other opcodes.
  if (code.meta.category == ZYDIS_CATEGORY_COND_BR && code.opcode >= 0x70 && code.opcode <= 0x8f)
    return RunStep::kBranch;
  // XCHG's one-byte form and TEST with a constant, except on rax, are left out.
  const bool is_listed =
      code.meta.category == ZYDIS_CATEGORY_CMOV ||
      (code.mnemonic == ZYDIS_MNEMONIC_XCHG && has(ZYDIS_ATTRIB_HAS_MODRM)) ||
      (code.mnemonic == ZYDIS_MNEMONIC_TEST && code.opcode != 0xf7) ||
      code.is_one_of({ZYDIS_MNEMONIC_ADD, ZYDIS_MNEMONIC_ADC, ZYDIS_MNEMONIC_SUB,
                      ZYDIS_MNEMONIC_SBB, ZYDIS_MNEMONIC_INC, ZYDIS_MNEMONIC_DEC,
                      ZYDIS_MNEMONIC_CMP, ZYDIS_MNEMONIC_AND, ZYDIS_MNEMONIC_OR, ZYDIS_MNEMONIC_XOR,
                      ZYDIS_MNEMONIC_SHL, ZYDIS_MNEMONIC_SHR, ZYDIS_MNEMONIC_SAR,
                      ZYDIS_MNEMONIC_ROL, ZYDIS_MNEMONIC_ROR, ZYDIS_MNEMONIC_MOV,
                      ZYDIS_MNEMONIC_LEA, ZYDIS_MNEMONIC_XADD, ZYDIS_MNEMONIC_CMPXCHG});
  return is_listed ? std::optional(RunStep::kPlain) : std::nullopt;
}

/// Returns false unless the operand is a constant, the flags, a general register, or memory at a
/// general register plus a displacement.
bool add_operand(const ZydisDecodedOperand& operand, RunStep& step) {
  if (const auto general = general_register(operand)) {
    const unsigned number = register_number(*general);
    if ((operand.actions & ZYDIS_OPERAND_ACTION_MASK_WRITE) != 0) step.may_change.set(number);
    if (operand.actions != ZYDIS_OPERAND_ACTION_WRITE) step.reads.set(number);
    if (operand.visibility == ZYDIS_OPERAND_VISIBILITY_EXPLICIT) step.operand = number;
    return true;
  }
  if (operand.type == ZYDIS_OPERAND_TYPE_REGISTER)
    return operand.reg.value == ZYDIS_REGISTER_RFLAGS;
  if (operand.type != ZYDIS_OPERAND_TYPE_MEMORY)
    return operand.type == ZYDIS_OPERAND_TYPE_IMMEDIATE;
  if (ZydisRegisterGetClass(operand.mem.base) != ZYDIS_REGCLASS_GPR64 ||
      operand.mem.index != ZYDIS_REGISTER_NONE)
    return false;
  if (operand.mem.type != ZYDIS_MEMOP_TYPE_AGEN) step.kind = RunStep::kAccess;  // LEA touches none
  step.base = register_number(operand.mem.base);
  step.reads.set(step.base);
  step.displacement = operand.mem.disp.value;
  step.size = operand.size / 8;
  return true;
}

std::optional<RunStep> decode_step(ByteView bytes, ForeignAddress address = {}) {
  const auto code = DecodedInstruction::at(bytes);
  const auto kind = code.and_then(allowed_kind);
  if (!kind) return std::nullopt;
  RunStep step;
  step.kind = *kind;
  step.address = address;
  step.code.assign_range(bytes.first(code->length));
  if (*kind != RunStep::kPlain) {
    step.displacement = code->operands[0].imm.value.s;
    step.condition = code->opcode & 0x0f;
    return step;
  }
  for (const ZydisDecodedOperand& operand : std::span(code->operands).first(code->operand_count))
    if (!add_operand(operand, step)) return std::nullopt;
  if (code->mnemonic == ZYDIS_MNEMONIC_MOV && general_register(code->operands[0]))
    step.word_kind = WordAccess::kLoad;
  if (code->mnemonic == ZYDIS_MNEMONIC_XADD) step.word_kind = WordAccess::kExchangeAdd;
  if (code->mnemonic == ZYDIS_MNEMONIC_CMPXCHG) step.word_kind = WordAccess::kCompareExchange;
  return step;
}

/// Of an operand that add_operand has accepted, and that is not in memory.
std::uint64_t value_of(const ZydisDecodedOperand& operand, const Registers& registers) {
  if (operand.type == ZYDIS_OPERAND_TYPE_IMMEDIATE) return operand.imm.value.u;
  const bool is_address = operand.type == ZYDIS_OPERAND_TYPE_MEMORY;
  const unsigned number = register_number(is_address ? operand.mem.base : operand.reg.value);
  return registers.*kGeneralRegisters.at(number) +
         (is_address ? static_cast<std::uint64_t>(operand.mem.disp.value) : 0);
}

/// Executes a step of the kind kPlain, if it is one of those with which compilers test a word and
/// make the next one. Of the flags it sets only `is_zero`.
bool compute(ByteView bytes, Registers& registers, std::optional<bool>& is_zero) {
  const auto code = DecodedInstruction::at(bytes);
  if (!code) return false;
  const bool moves = code->is_one_of({ZYDIS_MNEMONIC_MOV, ZYDIS_MNEMONIC_LEA});
  const bool tests = code->is_one_of({ZYDIS_MNEMONIC_CMP, ZYDIS_MNEMONIC_TEST});
  if (!moves && !tests && !code->is_one_of({ZYDIS_MNEMONIC_ADD, ZYDIS_MNEMONIC_SUB})) return false;
  const std::uint64_t left = value_of(code->operands[0], registers);
  const std::uint64_t right = value_of(code->operands[1], registers);
  std::uint64_t result = moves                                   ? right
                         : code->mnemonic == ZYDIS_MNEMONIC_ADD  ? left + right
                         : code->mnemonic == ZYDIS_MNEMONIC_TEST ? left & right
                                                                 : left - right;
  if (code->operand_width == 32) result &= UINT32_MAX;
  if (!moves) is_zero = result == 0;
  if (!tests)
    registers.*kGeneralRegisters.at(register_number(code->operands[0].reg.value)) = result;
  return true;
}

/// Reads a program's code in pieces of several instructions.
class CodeWindow {
 public:
  explicit CodeWindow(MemoryReader& memory) : memory_(memory) {}

  /// An instruction's worth, or as much as there is.
  ByteView at(ForeignAddress address) {
    if (address < start_ || address - start_ + Instruction::kMostBytes > size_) {
      const auto got = memory_.read(address, bytes_);
      start_ = address;
      size_ = got ? *got : 0;
    }
    return ByteView(bytes_).first(size_).subspan(address - start_);
  }

 private:
  MemoryReader& memory_;
  std::array<std::byte, 128> bytes_{};
  ForeignAddress start_;
  std::size_t size_ = 0;
};

void copy_registers(RegisterSet which, const Registers& from, Registers& to) {
  for (std::size_t i = 0; i < which.size(); ++i)
    if (which[i]) to.*kGeneralRegisters.at(i) = from.*kGeneralRegisters.at(i);
}

bool touches_only(const RunStep& step, const Registers& registers,
                  const std::vector<ForeignRange>& ranges) {
  const ForeignAddress first(registers.*kGeneralRegisters.at(step.base) +
                             static_cast<std::uint64_t>(step.displacement));
  return std::ranges::any_of(ranges, [&](ForeignRange range) {
    return range.contains(first) && range.contains(first + (step.size - 1));
  });
}

/// The way that the thread goes if it takes no conditional jump, as far as the last access.
std::vector<RunStep> steps_of_run(const Registers& registers, MemoryReader& memory,
                                  const std::vector<ForeignRange>& at_home) {
  std::vector<RunStep> steps;
  CodeWindow window(memory);
  RegisterSet changed;
  std::size_t size = kRunExit.size();
  for (ForeignAddress next(registers.rip); steps.size() < kMostRunSteps;) {
    auto step = decode_step(window.at(next), next);
    if (!step) break;
    size += step->size_in_run();
    const bool goes_on = step->kind == RunStep::kAccess
                             ? !changed[step->base] && touches_only(*step, registers, at_home)
                             : !steps.empty();
    if (!goes_on || size > MemoryAccess::kMostRunBytes) break;
    changed |= step->may_change;
    next = step->kind == RunStep::kJump ? step->target() : step->end();
    steps.push_back(*std::move(step));
  }
  while (!steps.empty() && steps.back().kind != RunStep::kAccess) steps.pop_back();
  return steps;
}

}  // namespace

std::optional<AccessRun> AccessRun::at(const Registers& registers, MemoryReader& memory,
                                       const std::vector<ForeignRange>& at_home) {
  const std::vector<RunStep> steps = steps_of_run(registers, memory, at_home);
  if (steps.empty()) return std::nullopt;
  AccessRun run;
  Bytes& code = run.code_;
  std::map<std::size_t, Origin> branches;  // by where they end
  RegisterSet changed;
  for (const RunStep& step : steps) {
    run.origins_[code.size()] = {step.address, changed};
    changed |= step.may_change;
    if (step.kind == RunStep::kBranch) {
      code.insert(code.end(), {static_cast<std::byte>(0x70 | step.condition), std::byte{0}});
      branches[code.size()] = {step.target(), changed};
    } else if (step.kind != RunStep::kJump) {
      code.insert(code.end(), step.code.begin(), step.code.end());
    }
  }
  run.add_exit({steps.back().end(), changed});
  for (const auto& [end, target] : branches) {
    code[end - 1] = static_cast<std::byte>(code.size() - end);
    run.add_exit(target);
  }
  return run;
}

std::optional<ForeignAddress> AccessRun::goes_on_at(std::uint64_t offset) const {
  const auto found = origins_.find(offset);
  return found != origins_.end() ? std::optional(found->second.address) : std::nullopt;
}

std::optional<Registers> AccessRun::goes_on_with(const Registers& before, Registers stopped) const {
  const auto next = goes_on_at(stopped.rip);
  if (!next) return std::nullopt;
  copy_registers(~origins_.at(stopped.rip).changed, before, stopped);
  stopped.rip = next->value();
  return stopped;
}

std::optional<WordAccess> WordAccess::at(ByteView code) {
  const auto step = decode_step(code);
  if (!step || step->kind != RunStep::kAccess || !step->word_kind) return std::nullopt;
  return WordAccess{.kind = *step->word_kind,
                    .operand = kGeneralRegisters.at(step->operand),
                    .base = kGeneralRegisters.at(step->base),
                    .displacement = step->displacement,
                    .size = step->size,
                    .length = step->code.size(),
                    .is_last = std::ranges::equal(code.subspan(step->code.size()), kRunExit)};
}

std::optional<WordAccess> WordAccess::go_to_exchange(ByteView run, Registers& registers) {
  constexpr unsigned kIfZero = 4, kIfNotZero = 5;  // the conditions of JE and JNE
  Registers next = registers;
  std::optional<bool> is_zero;
  while (next.rip < run.size()) {
    const ByteView code = run.subspan(next.rip);
    const auto step = decode_step(code);
    if (!step) break;
    if (step->kind == RunStep::kAccess) {
      if (step->word_kind != kCompareExchange) break;
      registers = next;
      return at(code);
    }
    const bool goes_on = step->kind == RunStep::kBranch
                             ? is_zero && step->condition == (*is_zero ? kIfNotZero : kIfZero)
                             : step->kind == RunStep::kPlain && compute(code, next, is_zero);
    if (!goes_on) break;
    next.rip += step->code.size();
  }
  return std::nullopt;
}

void WordAccess::set_exchanged(Registers& registers) {
  constexpr std::uint64_t kStatusFlags = 0x8d5, kFlagsOfEqual = 0x44;  // ZF and PF
  registers.eflags = (registers.eflags & ~kStatusFlags) | kFlagsOfEqual;
}

// Its jumps lead only to the exits, and the decoder stops at the first of those.
Registers inputs_of_run(ByteView code, Registers registers) {
  RegisterSet inputs, changed;
  while (const auto step = decode_step(code)) {
    inputs |= step->reads & ~changed;
    changed |= step->may_change;
    code = code.subspan(step->code.size());
  }
  copy_registers(~inputs, {}, registers);
  return registers;
}

// A signal may stop it just before the trap.
void AccessRun::add_exit(const Origin& to) {
  origins_[code_.size()] = origins_[code_.size() + 1] = to;
  code_.insert(code_.end(), kRunExit.begin(), kRunExit.end());
}

}  // namespace drover
