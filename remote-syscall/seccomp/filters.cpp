#include "remote-syscall/seccomp/filters.h"

#include <linux/audit.h>
#include <linux/seccomp.h>

#include <algorithm>
#include <cstddef>
#include <map>
#include <span>
#include <utility>

#include "common/reason.h"

namespace drover {
namespace {

/// Nothing: it is not known.
using Word = std::optional<std::uint32_t>;
using CallWords = std::array<Word, sizeof(seccomp_data) / sizeof(std::uint32_t)>;

struct Machine {
  Word a = 0;
  Word x = 0;
  std::array<Word, BPF_MEMWORDS> memory{};

  /// Keeps what is the same on another way to an instruction.
  void join(const Machine& other) {
    if (a != other.a) a.reset();
    if (x != other.x) x.reset();
    for (std::size_t i = 0; i < memory.size(); ++i)
      if (memory[i] != other.memory[i]) memory[i].reset();
  }
  Word operand(const sock_filter& op) const { return BPF_SRC(op.code) == BPF_X ? x : op.k; }
};

Word compute(int operation, Word a, Word b) {
  constexpr std::uint32_t kBits = 32;
  if (operation == BPF_AND && b == 0U) return 0;
  if (!a || !b) return std::nullopt;
  switch (operation) {
    case BPF_ADD:
      return *a + *b;
    case BPF_SUB:
      return *a - *b;
    case BPF_MUL:
      return *a * *b;
    case BPF_DIV:
      return *a / *b;
    case BPF_AND:
      return *a & *b;
    case BPF_OR:
      return *a | *b;
    case BPF_XOR:
      return *a ^ *b;
    case BPF_NEG:
      return 0U - *a;
    case BPF_LSH:
      return *b < kBits ? Word(*a << *b) : std::nullopt;
    case BPF_RSH:
      return *b < kBits ? Word(*a >> *b) : std::nullopt;
    default:
      return std::nullopt;
  }
}

bool jump_is_taken(int test, std::uint32_t a, std::uint32_t b) {
  if (test == BPF_JEQ) return a == b;
  if (test == BPF_JSET) return (a & b) != 0;
  return test == BPF_JGT ? a > b : a >= b;
}

Word loaded_by(const sock_filter& op, const Machine& machine, const CallWords& call) {
  const int mode = BPF_MODE(op.code);
  if (mode == BPF_ABS) return call[op.k / sizeof(std::uint32_t)];
  if (mode == BPF_MEM) return machine.memory[op.k];
  return mode == BPF_LEN ? std::uint32_t{sizeof(seccomp_data)} : op.k;
}

/// Neither a jump nor a return. False if it may divide by zero, which ends a filter.
bool execute_instruction(const sock_filter& op, Machine& machine, const CallWords& call) {
  const int kind = BPF_CLASS(op.code);
  if (kind == BPF_LD || kind == BPF_LDX) {
    (kind == BPF_LD ? machine.a : machine.x) = loaded_by(op, machine, call);
  } else if (kind == BPF_ST || kind == BPF_STX) {
    machine.memory[op.k] = kind == BPF_ST ? machine.a : machine.x;
  } else if (kind == BPF_MISC) {
    machine.a = machine.x = BPF_MISCOP(op.code) == BPF_TAX ? machine.a : machine.x;
  } else {
    if (BPF_OP(op.code) == BPF_DIV && machine.operand(op).value_or(0) == 0) return false;
    machine.a = compute(BPF_OP(op.code), machine.a, machine.operand(op));
  }
  return true;
}

/// Follows both ways of a jump that cannot be decided. All jumps lead forward, so ways are joined
/// where they meet, and no instruction is looked at twice.
Word run_filter(std::span<const sock_filter> program, const CallWords& call) {
  std::map<std::size_t, Machine> waiting{{0, {}}};
  const auto wait_at = [&](std::size_t at, const Machine& machine) {
    waiting.try_emplace(at, machine).first->second.join(machine);
  };
  Word verdict;
  while (!waiting.empty()) {
    std::size_t at = waiting.begin()->first;
    Machine machine = waiting.extract(waiting.begin()).mapped();
    bool has_returned = false;
    while (!has_returned && (waiting.empty() || at < waiting.begin()->first)) {
      const sock_filter& op = program[at++];
      if (BPF_CLASS(op.code) == BPF_RET) {
        const Word given = BPF_RVAL(op.code) == BPF_A ? machine.a : op.k;
        if (!given || (verdict && verdict != given)) return std::nullopt;
        verdict = given;
        has_returned = true;
      } else if (BPF_CLASS(op.code) != BPF_JMP) {
        if (!execute_instruction(op, machine, call)) return std::nullopt;
      } else if (BPF_OP(op.code) == BPF_JA) {
        at += op.k;
      } else if (const Word operand = machine.operand(op); machine.a && operand) {
        at += jump_is_taken(BPF_OP(op.code), *machine.a, *operand) ? op.jt : op.jf;
      } else {
        wait_at(at + op.jt, machine);
        at += op.jf;
      }
    }
    if (!has_returned) wait_at(at, machine);
  }
  return verdict;
}

/// The lowest one wins.
std::int32_t action_of(std::uint32_t verdict) {
  return static_cast<std::int32_t>(verdict & SECCOMP_RET_ACTION_FULL);
}

/// `following`: so many instructions come after it.
Status check_instruction(const sock_filter& op, std::size_t following) {
  const int kind = BPF_CLASS(op.code);
  if (kind == BPF_RET) {
    const std::int32_t action = BPF_RVAL(op.code) == BPF_A ? 0 : action_of(op.k);
    if (action != SECCOMP_RET_USER_NOTIF && action != SECCOMP_RET_TRACE) return {};
    return unmovable("its seccomp filter passes calls to another process", Reason::kSeccomp);
  }
  const int mode = kind == BPF_LD || kind == BPF_LDX ? BPF_MODE(op.code) : BPF_IMM;
  if (mode == BPF_ABS && op.k >= offsetof(seccomp_data, instruction_pointer) &&
      op.k < offsetof(seccomp_data, args))
    return unmovable("its seccomp filter reads the instruction pointer", Reason::kSeccomp);
  std::size_t skipped = 0;
  if (kind == BPF_JMP) skipped = BPF_OP(op.code) == BPF_JA ? op.k : std::max(op.jt, op.jf);
  const bool uses_memory = mode == BPF_MEM || kind == BPF_ST || kind == BPF_STX;
  if (skipped >= following || (uses_memory && op.k >= BPF_MEMWORDS) ||
      (mode == BPF_ABS && op.k >= sizeof(seccomp_data)))
    return malformed("invalid seccomp filter");
  return {};
}

}  // namespace

Status SeccompFilters::add(std::vector<sock_filter> program) {
  if (program.empty()) return malformed("empty seccomp filter");
  if (instructions_ + program.size() > kMostInstructions)
    return unmovable("its seccomp filters are too long", Reason::kSeccomp);
  for (std::size_t i = 0; i < program.size(); ++i)
    DROVER_CHECK(check_instruction(program[i], program.size() - i - 1));
  instructions_ += program.size();
  programs_.push_back(std::move(program));
  return {};
}

std::optional<std::uint32_t> SeccompFilters::verdict(int number, const Arguments& arguments) const {
  constexpr std::size_t kFirstArgument = offsetof(seccomp_data, args) / sizeof(std::uint32_t);
  CallWords call{static_cast<std::uint32_t>(number), AUDIT_ARCH_X86_64};
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    if (!arguments[i]) continue;
    call[kFirstArgument + 2 * i] = static_cast<std::uint32_t>(*arguments[i]);
    call[kFirstArgument + 2 * i + 1] = static_cast<std::uint32_t>(*arguments[i] >> 32);
  }
  std::uint32_t strictest = SECCOMP_RET_ALLOW;
  for (const auto& program : programs_) {
    const Word given = run_filter(program, call);
    if (!given) return std::nullopt;
    if (action_of(*given) <= action_of(strictest)) strictest = *given;  // of equals, the newest
  }
  return strictest;
}

bool SeccompFilters::allows(int number, const Arguments& arguments) const {
  return empty() || action_of(verdict(number, arguments).value_or(0)) == SECCOMP_RET_ALLOW;
}

std::optional<std::int64_t> SeccompFilters::error_of(int number, const Arguments& arguments) const {
  constexpr std::int64_t kHighestErrno = 4095;
  const std::uint32_t given = verdict(number, arguments).value_or(0);
  if (action_of(given) != SECCOMP_RET_ERRNO) return std::nullopt;
  return -std::min<std::int64_t>(given & SECCOMP_RET_DATA, kHighestErrno);
}

Bytes SeccompFilters::encode() const {
  WireWriter w;
  for (const auto& program : programs_) {
    w.number(static_cast<std::uint32_t>(program.size()));
    w.raw(std::as_bytes(std::span(program)));
  }
  return w.take();
}

Result<SeccompFilters> SeccompFilters::decode(ByteView data) {
  SeccompFilters filters;
  for (WireReader r(data); r.remaining() > 0;) {
    const std::uint32_t length = r.count(sizeof(sock_filter));
    if (r.failed()) return malformed("truncated seccomp filter");
    std::vector<sock_filter> program(length);
    for (sock_filter& op : program) op = r.record<sock_filter>();
    DROVER_CHECK(filters.add(std::move(program)));
  }
  return filters;
}

}  // namespace drover
