#include "remote-syscall/table/filter.h"

#include <linux/audit.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <cstddef>
#include <span>

#include "remote-syscall/table/home_pages.h"
#include "remote-syscall/table/local_addresses.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {
namespace {

using Program = std::vector<sock_filter>;

constexpr std::uint32_t kAllow = SECCOMP_RET_ALLOW;
constexpr std::uint32_t kNotify = SECCOMP_RET_USER_NOTIF;
constexpr std::uint32_t kNoSuchNumber = SECCOMP_RET_ERRNO | ENOSYS;
constexpr std::uint32_t kFirstNegative = 0x80000000;
/// As many as there are pages of memory that stays home. So many times five instructions for each
/// address of the frequent calls fit into a filter.
constexpr std::size_t kMostRangesCompared = 64;
/// A jump's target that is not yet known: the end of the exception it belongs to.
constexpr std::uint8_t kFail = 0xff;

sock_filter statement(std::uint16_t code, std::uint32_t k) { return {code, 0, 0, k}; }
sock_filter jump(std::uint16_t test, std::uint32_t k, std::uint8_t yes, std::uint8_t no) {
  return {static_cast<std::uint16_t>(BPF_JMP | BPF_K | test), yes, no, k};
}
sock_filter load(std::size_t offset) {
  return statement(BPF_LD | BPF_W | BPF_ABS, static_cast<std::uint32_t>(offset));
}
sock_filter answer(bool local) { return statement(BPF_RET | BPF_K, local ? kAllow : kNotify); }

sock_filter skip(std::size_t instructions) {
  return statement(BPF_JMP | BPF_JA, static_cast<std::uint32_t>(instructions));
}
std::size_t offset_of_argument(std::size_t index) {
  return offsetof(seccomp_data, args) + index * sizeof(std::uint64_t);
}

/// Has the jumps to kFail lead to the end of `block`.
void resolve_failures(Program& block) {
  for (std::size_t i = 0; i < block.size(); ++i) {
    const auto to_end = static_cast<std::uint8_t>(block.size() - i - 1);
    if (BPF_CLASS(block[i].code) != BPF_JMP) continue;
    if (block[i].jt == kFail) block[i].jt = to_end;
    if (block[i].jf == kFail) block[i].jf = to_end;
  }
}

void append(Program& program, const Program& more) {
  program.insert(program.end(), more.begin(), more.end());
}

/// Goes on behind its end if the value loaded is in the set, else to kFail.
Program membership(std::uint64_t set) {
  Program program;
  std::vector<std::pair<std::uint32_t, std::uint32_t>> runs;
  for (std::uint32_t i = 0; i < 64; ++i) {
    if (!(set >> i & 1)) continue;
    if (!runs.empty() && runs.back().second + 1 == i)
      runs.back().second = i;
    else
      runs.push_back({i, i});
  }
  for (std::size_t i = 0; i < runs.size(); ++i) {
    const bool last = i + 1 == runs.size();
    const auto to_end = static_cast<std::uint8_t>(2 * (runs.size() - i) - 2);
    program.push_back(jump(BPF_JGE, runs[i].first, 0, kFail));
    program.push_back(
        jump(BPF_JGT, runs[i].second, last ? kFail : std::uint8_t{0}, last ? 0 : to_end));
  }
  return program;
}

/// Goes on behind its end if the condition holds, else to kFail.
Program test(const Condition& condition, std::int32_t pid) {
  const std::size_t low = offset_of_argument(condition.argument);
  Program program{load(low)};
  if (condition.mask != 0xffffffff && condition.test != Condition::kOwnPid)
    program.push_back(statement(BPF_ALU | BPF_AND | BPF_K, condition.mask));
  switch (condition.test) {
    case Condition::kEquals:
      program.push_back(jump(BPF_JEQ, condition.low, 0, kFail));
      break;
    case Condition::kRange:
      program.push_back(jump(BPF_JGE, condition.low, 0, kFail));
      program.push_back(jump(BPF_JGT, condition.high, kFail, 0));
      break;
    case Condition::kInSet:
      append(program, membership(std::uint64_t{condition.high} << 32 | condition.low));
      break;
    case Condition::kOwnPid:
      program.push_back(jump(BPF_JEQ, static_cast<std::uint32_t>(pid), 0, kFail));
      break;
    case Condition::kPointer:
      program.push_back(jump(BPF_JEQ, 0, 0, 2));
      program.push_back(load(low + sizeof(std::uint32_t)));
      program.push_back(jump(BPF_JEQ, 0, kFail, 0));
      break;
  }
  return program;
}

/// Decides a call whose class depends on its arguments.
Program decide(const Syscall& row, std::int32_t pid) {
  Program program;
  for (const Exception& exception : row.exceptions) {
    Program block;
    for (const Condition& condition : exception.all()) append(block, test(condition, pid));
    block.push_back(answer(exception.call_class == CallClass::kLocal));
    resolve_failures(block);
    append(program, block);
  }
  program.push_back(answer(row.call_class == CallClass::kLocal));
  return program;
}

/// What is done with the numbers from `first` up to the next leaf.
struct Leaf {
  std::uint32_t first;
  Program program;
};

bool ever_local(const Syscall& row) {
  return row.call_class == CallClass::kLocal ||
         std::ranges::any_of(row.exceptions, [](const Exception& exception) {
           return exception.call_class == CallClass::kLocal;
         });
}

bool operator==(const Program& a, const Program& b) {
  return std::ranges::equal(a, b, [](const sock_filter& x, const sock_filter& y) {
    return x.code == y.code && x.jt == y.jt && x.jf == y.jf && x.k == y.k;
  });
}

bool is_made_by_the_guest(int number) {
  return number == SYS_clone3 || number == SYS_close || number == SYS_recvmsg ||
         number == SYS_rt_sigaction;
}

/// Goes on behind its end, unless `ours` is the instruction pointer.
Program if_there(ForeignAddress ours, sock_filter then) {
  const std::size_t at = offsetof(seccomp_data, instruction_pointer);
  return {
      load(at),
      jump(BPF_JEQ, static_cast<std::uint32_t>(ours.value()), 0, 3),
      load(at + sizeof(std::uint32_t)),
      jump(BPF_JEQ, static_cast<std::uint32_t>(ours.value() >> 32), 0, 1),
      then,
  };
}

/// Allows a call where `ours` is the instruction pointer.
Program only_there(ForeignAddress ours) {
  Program program = if_there(ours, answer(true));
  program.push_back(answer(false));
  return program;
}

/// Leaves the number of an address's page in X, and that of the page behind its bytes in A and in
/// M[0]; both modulo 2^32, by which a call is held needlessly at worst. So is one that is too long.
Program pages_of(const AddressUse& use) {
  constexpr std::uint32_t kPageBits = std::countr_zero(kPageSize);
  constexpr std::uint32_t kInPage = kPageSize - 1;
  const auto alu = [](std::uint16_t operation, std::uint32_t k = 0) {
    return statement(static_cast<std::uint16_t>(BPF_ALU | operation), k);
  };
  const sock_filter to_x = statement(BPF_MISC | BPF_TAX, 0), add_x = alu(BPF_ADD | BPF_X),
                    store = statement(BPF_ST, 0);
  const std::size_t address = offset_of_argument(use.argument);
  const std::size_t length = offset_of_argument(use.length.argument);
  // BPF_LD and BPF_IMM are both 0. NOLINTNEXTLINE(misc-redundant-expression)
  Program program{statement(BPF_LD | BPF_IMM, use.length.fixed)};
  if (use.length.source != ArgumentLength::kFixed) {
    program = {load(length + sizeof(std::uint32_t)), jump(BPF_JEQ, 0, 0, 2), load(length),
               jump(BPF_JGE, 1U << 31, 0, 1), answer(false)};
  }
  // clang-format off
  append(program, {
      to_x, load(address), alu(BPF_AND, kInPage), add_x, alu(BPF_ADD, kInPage),
      alu(BPF_RSH, kPageBits), store,  // how many pages
      load(address + sizeof(std::uint32_t)), alu(BPF_LSH, 32 - kPageBits), to_x,
      load(address), alu(BPF_RSH, kPageBits), add_x, to_x,  // the first
      statement(BPF_LD | BPF_MEM, 0), add_x, store,
      jump(BPF_JGE | BPF_X, 0, 1, 0), answer(false)});
  // clang-format on
  return program;
}

/// Holds a call if the address is in one of the ranges, and goes on behind its end otherwise.
Program hold_if_in(const AddressUse& use, const std::vector<ForeignRange>& ranges) {
  Program program = pages_of(use);
  for (const ForeignRange& range : ranges) {
    const std::uint64_t first = range.start.value() / kPageSize;
    const std::uint64_t last = (range.end.value() - 1) / kPageSize;
    if (first >> 32 != last >> 32) return {answer(false)};
    append(program,
           {statement(BPF_LD | BPF_MEM, 0), jump(BPF_JGT, static_cast<std::uint32_t>(first), 0, 3),
            statement(BPF_MISC | BPF_TXA, 0), jump(BPF_JGT, static_cast<std::uint32_t>(last), 1, 0),
            answer(false)});
  }
  return program;
}

/// The same if it may reach the pages that any body can get while it runs.
Program hold_if_near_home_pages(const AddressUse& use) {
  constexpr auto kUpperHalf = static_cast<std::uint32_t>(kFirstHomePage.value() >> 32);
  if (use.contents != AddressUse::kBytes) return {answer(false)};
  Program program{load(offset_of_argument(use.argument) + sizeof(std::uint32_t))};
  if (use.length.source == ArgumentLength::kFixed) {
    append(program, {jump(BPF_JEQ, kUpperHalf, 0, kFail)});
  } else {
    const std::size_t length = offset_of_argument(use.length.argument);
    append(program, {jump(BPF_JGT, kUpperHalf, kFail, 0), jump(BPF_JEQ, kUpperHalf, 4, 0),
                     load(length + sizeof(std::uint32_t)), jump(BPF_JEQ, 0, 0, 2), load(length),
                     jump(BPF_JGE, 1U << 31, 0, kFail)});
  }
  program.push_back(answer(false));
  resolve_failures(program);
  return program;
}

/// The same for the memory in which the call differs.
Program hold_if_different(const AddressUse& use, bool is_frequent,
                          const DifferentRanges& different) {
  if ((use.differs_in & (kMemoryOfFile | kSplitMemory)) != 0) return {answer(false)};
  std::vector<ForeignRange> ranges;
  if ((use.differs_in & kMemoryAtHome) != 0) ranges = different.at_home;
  if ((use.differs_in & kLockedMemory) != 0)
    ranges.insert(ranges.end(), different.locked.begin(), different.locked.end());
  if ((use.differs_in & kMovedShared) != 0)
    ranges.insert(ranges.end(), different.moved_shared.begin(), different.moved_shared.end());
  if ((use.differs_in & kMemoryOfBase) != 0)
    ranges.insert(ranges.end(), different.of_base.begin(), different.of_base.end());
  if (ranges.size() > (is_frequent ? kMostRangesCompared : 0)) return {answer(false)};
  Program program =
      (use.differs_in & kMemoryAtHome) != 0 ? hold_if_near_home_pages(use) : Program{};
  if (!ranges.empty()) append(program, hold_if_in(use, ranges));
  return program;
}

/// The same for all addresses of a call that is not ours.
Program check_addresses(int number, std::int32_t pid, ForeignAddress ours,
                        const DifferentRanges& different) {
  const LocalAddresses& addresses = local_addresses(number);
  Program checks;
  for (const AddressUse& use : addresses.all()) {
    const Program check = hold_if_different(use, addresses.is_frequent, different);
    if (!check.empty() && use.only_if) {
      Program condition = test(*use.only_if, pid);
      condition.push_back(skip(1));
      resolve_failures(condition);
      append(checks, condition);
      checks.push_back(skip(check.size()));
    }
    append(checks, check);
  }
  if (checks.empty()) return {};
  Program program = if_there(ours, skip(checks.size()));
  append(program, checks);
  return program;
}

/// Huge pages, locked and shared memory without a file are not for a body, wherever it jumps to.
Program mapping_of_files_there(const Syscall& mmap, std::int32_t pid, ForeignAddress ours) {
  const Program of_file = only_there(ours);
  Program program{load(offset_of_argument(3)),
                  jump(BPF_JSET, MAP_ANONYMOUS | MAP_HUGETLB | MAP_LOCKED,
                       static_cast<std::uint8_t>(of_file.size()), 0)};
  append(program, of_file);
  append(program, decide(mmap, pid));
  return program;
}

/// Goes on behind its end if the call is made in one of the ranges' first pages.
Program hold_unless_made_in(const std::vector<ForeignRange>& ranges) {
  constexpr std::uint64_t kMostBytes = 4 * kPageSize;
  constexpr std::size_t kAt = offsetof(seccomp_data, instruction_pointer);
  Program program;
  for (const ForeignRange& range : ranges) {
    for (std::uint64_t offset = 0; offset < std::min(range.size(), kMostBytes);
         offset += kPageSize) {
      const std::uint64_t page = range.start.value() + offset;
      append(program, {load(kAt + sizeof(std::uint32_t)),
                       jump(BPF_JEQ, static_cast<std::uint32_t>(page >> 32), 0, 3), load(kAt),
                       statement(BPF_ALU | BPF_AND | BPF_K, ~std::uint32_t{kPageSize - 1}),
                       jump(BPF_JEQ, static_cast<std::uint32_t>(page), kFail, 0)});
    }
  }
  program.push_back(answer(false));
  resolve_failures(program);
  return program;
}

/// Goes on behind its end unless the call waits with a timeout, which is in that argument.
Program hold_if_timed(int number, std::size_t argument) {
  Program program;
  if (number == SYS_futex) {
    program = {load(offset_of_argument(1)),
               statement(BPF_ALU | BPF_AND | BPF_K, static_cast<std::uint32_t>(FUTEX_CMD_MASK))};
    append(program, membership(1U << FUTEX_WAIT | 1U << FUTEX_WAIT_BITSET));
  }
  const std::size_t low = offset_of_argument(argument);
  append(program, {load(low), jump(BPF_JEQ, 0, 0, 2), load(low + sizeof(std::uint32_t)),
                   jump(BPF_JEQ, 0, kFail, 0), answer(false)});
  resolve_failures(program);
  return program;
}

/// What a journal needs; goes on behind its end with all else.
Program decide_for_journal(int number, ForeignAddress ours, const DifferentRanges& different) {
  if (const auto argument = futex_timeout_argument(number); argument && different.timed_waits)
    return hold_if_timed(number, *argument);
  if (different.code_with_clocks.empty()) return {};
  if (is_clock_call(number)) {
    Program program = if_there(different.logged_reading, answer(true));
    append(program, hold_unless_made_in(different.code_with_clocks));
    return program;
  }
  if (number != SYS_prctl) return {};
  Program program{load(offset_of_argument(0)), jump(BPF_JEQ, PR_SET_TSC, 0, kFail)};
  append(program, if_there(ours, answer(true)));
  resolve_failures(program);
  return program;
}

Program decide(int number, std::int32_t pid, ForeignAddress ours,
               const DifferentRanges& different) {
  const Syscall& row = syscall_row(number);
  if (is_made_by_the_guest(number) || (number == SYS_getrandom && different.random) ||
      ((number == SYS_getcpu || number == SYS_rseq) && different.cpu_numbers))
    return only_there(ours);
  const bool changes_mask = number == SYS_rt_sigprocmask || number == SYS_rt_sigreturn;
  Program program = changes_mask ? if_there(ours, answer(true)) : Program{};
  if (!ever_local(row) || lacks_local_call(number)) {
    program.push_back(answer(false));
    return program;
  }
  append(program, decide_for_journal(number, ours, different));
  if (different.may_be_denied && different.may_be_denied(number)) {
    append(program, if_there(ours, skip(1)));
    program.push_back(answer(false));
  }
  append(program, check_addresses(number, pid, ours, different));
  append(program, number == SYS_mmap ? mapping_of_files_there(row, pid, ours) : decide(row, pid));
  return program;
}

/// Decides the numbers that are loaded and that no row has (x32 calls have bit 30 set).
Program beyond_the_table() {
  return {jump(BPF_JGE, kFirstNegative, 0, 1), statement(BPF_RET, kNoSuchNumber), answer(false)};
}

std::vector<Leaf> leaves(std::int32_t pid, ForeignAddress ours, const DifferentRanges& different) {
  std::vector<Leaf> all;
  for (int number = 0; number <= kSyscallLimit; ++number) {
    Program program = decide(number, pid, ours, different);
    if (all.empty() || !(all.back().program == program))
      all.push_back({static_cast<std::uint32_t>(number), std::move(program)});
  }
  all.back().program = beyond_the_table();
  return all;
}

/// A balanced tree of comparisons of the number that is loaded. Numbers above the last leaf's
/// first belong to that leaf.
Program tree(std::span<const Leaf> leaves) {
  if (leaves.size() == 1) return leaves.front().program;
  const std::size_t middle = leaves.size() / 2;
  const Program below = tree(leaves.first(middle));
  Program program;
  if (below.size() <= 0xff) {
    program.push_back(
        jump(BPF_JGE, leaves[middle].first, static_cast<std::uint8_t>(below.size()), 0));
  } else {
    program.push_back(jump(BPF_JGE, leaves[middle].first, 0, 1));
    program.push_back(skip(below.size()));
  }
  append(program, below);
  append(program, tree(leaves.subspan(middle)));
  return program;
}

}  // namespace

// Each of these refuses a null address or an empty mask (kernel/futex/syscalls.c).
bool lacks_local_call(int number) {
  static const std::vector<int> lacking = [] {
    constexpr int kFutexWake = 454, kFutexWait = 455, kFutexRequeue = 456;
    std::vector<int> numbers;
    for (const int call : {SYS_futex_waitv, kFutexWake, kFutexWait, kFutexRequeue})
      if (::syscall(call, 0, 0, 0, 0, 0, 0) < 0 && errno == ENOSYS) numbers.push_back(call);
    return numbers;
  }();
  return std::ranges::contains(lacking, number);
}

bool is_clock_call(int number) {
  return number == SYS_clock_gettime || number == SYS_gettimeofday || number == SYS_time;
}

std::optional<std::size_t> futex_timeout_argument(int number) {
  constexpr int kFutexWaitv = 449, kFutexWait = 455;
  if (number == SYS_futex || number == kFutexWaitv) return 3;
  return number == kFutexWait ? std::optional<std::size_t>(4) : std::nullopt;
}

std::vector<sock_filter> build_filter(std::int32_t pid, ForeignAddress ours,
                                      const DifferentRanges& different) {
  const sock_filter load_number = load(offsetof(seccomp_data, nr));
  const Program foreign = beyond_the_table();
  Program program{
      load(offsetof(seccomp_data, arch)),
      jump(BPF_JEQ, AUDIT_ARCH_X86_64, static_cast<std::uint8_t>(1 + foreign.size()), 0),
      load_number,
  };
  append(program, foreign);
  program.push_back(load_number);
  append(program, tree(leaves(pid, ours, different)));
  return program;
}

}  // namespace drover
