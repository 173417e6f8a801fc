#include "remote-syscall/table/filter.h"

#include <gtest/gtest.h>
#include <linux/audit.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstring>
#include <ctime>
#include <random>

#include "common/owned_fd.h"
#include "remote-syscall/table/home_pages.h"
#include "remote-syscall/table/local_addresses.h"
#include "remote-syscall/table/syscall_table.h"
#include "tests/unit/syscall_number.h"

namespace drover::filter_test {
namespace {

constexpr std::int32_t kPid = 4711;
constexpr ForeignAddress kOurs(0x7f0012345002);

/// Executes a classic BPF program as the kernel does; also counts the instructions.
std::uint32_t run(const std::vector<sock_filter>& program, const seccomp_data& data,
                  std::size_t* steps = nullptr) {
  std::uint32_t a = 0, x = 0, stored = 0;
  std::size_t count = 0;
  for (std::size_t pc = 0; pc < program.size(); ++pc) {
    const sock_filter& i = program[pc];
    ++count;
    switch (i.code) {
      case BPF_LD | BPF_W | BPF_ABS:
        EXPECT_LE(i.k + 4, sizeof data);
        std::memcpy(&a, reinterpret_cast<const char*>(&data) + i.k, 4);
        break;
      case BPF_ALU | BPF_AND | BPF_K:
        a &= i.k;
        break;
      case BPF_IMM:
        a = i.k;
        break;
      case BPF_LD | BPF_MEM:
        a = stored;
        break;
      case BPF_ST:
        stored = a;
        break;
      case BPF_MISC | BPF_TAX:
        x = a;
        break;
      case BPF_MISC | BPF_TXA:
        a = x;
        break;
      case BPF_ALU | BPF_ADD:
        a += i.k;
        break;
      case BPF_ALU | BPF_ADD | BPF_X:
        a += x;
        break;
      case BPF_ALU | BPF_LSH:
        a <<= i.k;
        break;
      case BPF_ALU | BPF_RSH:
        a >>= i.k;
        break;
      case BPF_JMP | BPF_JGE | BPF_X:
        pc += a >= x ? i.jt : i.jf;
        break;
      // BPF_JA and BPF_K are both 0. NOLINTNEXTLINE(misc-redundant-expression)
      case BPF_JMP | BPF_JA | BPF_K:
        pc += i.k;
        break;
      case BPF_JMP | BPF_JEQ | BPF_K:
        pc += a == i.k ? i.jt : i.jf;
        break;
      case BPF_JMP | BPF_JGE | BPF_K:
        pc += a >= i.k ? i.jt : i.jf;
        break;
      case BPF_JMP | BPF_JGT | BPF_K:
        pc += a > i.k ? i.jt : i.jf;
        break;
      case BPF_JMP | BPF_JSET | BPF_K:
        pc += (a & i.k) != 0 ? i.jt : i.jf;
        break;
      case BPF_RET | BPF_K:
        if (steps) *steps = count;
        return i.k;
      default:
        ADD_FAILURE() << "instruction " << i.code;
        return 0;
    }
  }
  ADD_FAILURE() << "ran off the end";
  return 0;
}

seccomp_data call(int number, const CallArguments& arguments, std::uint32_t arch) {
  seccomp_data data{};
  data.nr = number;
  data.arch = arch;
  std::copy(arguments.begin(), arguments.end(), data.args);
  return data;
}

bool may_be_about_a_file(int number, const CallArguments& arguments) {
  return number == SYS_mremap || number == SYS_mincore ||
         (number == SYS_mprotect && (arguments[2] & PROT_EXEC) != 0);
}

bool may_be_about_split_memory(int number, const CallArguments& arguments) {
  return number == SYS_mprotect && (arguments[2] & PROT_WRITE) == 0;
}

bool may_be_about_a_home_page(int number, const CallArguments& arguments) {
  return std::ranges::any_of(local_addresses(number).all(), [&](const AddressUse& use) {
    if ((use.differs_in & kMemoryAtHome) == 0 ||
        (use.only_if && !use.only_if->holds(arguments, kPid)))
      return false;
    const std::uint64_t upper = arguments[use.argument] >> 32,
                        of_pages = kFirstHomePage.value() >> 32;
    const bool is_long =
        use.length.source != ArgumentLength::kFixed && arguments[use.length.argument] >= 1U << 31;
    return use.contents != AddressUse::kBytes || upper == of_pages || (upper < of_pages && is_long);
  });
}

std::uint32_t verdict(int number, const CallArguments& arguments) {
  if (number < 0) return SECCOMP_RET_ERRNO | ENOSYS;
  if (may_be_about_a_file(number, arguments) || may_be_about_split_memory(number, arguments) ||
      may_be_about_a_home_page(number, arguments))
    return SECCOMP_RET_USER_NOTIF;
  return classify_call(number, arguments, kPid) == CallClass::kLocal ? SECCOMP_RET_ALLOW
                                                                     : SECCOMP_RET_USER_NOTIF;
}

TEST(Filter, SaysWhatTheTableSays) {
  const auto program = build_filter(kPid, kOurs);
  std::mt19937_64 random(1);
  for (int number = -1; number < 1200; ++number) {
    const Syscall& row = syscall_row(number);
    for (int round = 0; round < 300; ++round) {
      CallArguments arguments;
      for (std::uint64_t& argument : arguments) {
        const std::uint64_t any[] = {0,
                                     random() % 70,
                                     random() % 70,
                                     static_cast<std::uint64_t>(kPid),
                                     0x1000 + random() % 40,
                                     std::uint64_t{1} << random() % 64,
                                     random(),
                                     MAP_PRIVATE | MAP_ANONYMOUS | (random() & 0xffff00)};
        argument = any[random() % std::size(any)];
      }
      // The values on both sides of each of the row's own conditions.
      for (const Exception& exception : row.exceptions)
        for (const Condition& condition : exception.all())
          if (random() % 2)
            arguments[condition.argument] =
                condition.test == Condition::kOwnPid
                    ? static_cast<std::uint64_t>(kPid)
                    : (random() % 2 ? condition.low : condition.high) + random() % 3 - 1;
      ASSERT_EQ(run(program, call(number, arguments, AUDIT_ARCH_X86_64)),
                verdict(number, arguments))
          << syscall_name(number) << " " << number;
    }
  }
}

TEST(Filter, NothingOfAnotherArchitectureIsLocal) {
  const auto program = build_filter(kPid, kOurs);
  for (int number = 0; number < 600; ++number) {
    EXPECT_EQ(run(program, call(number, {}, AUDIT_ARCH_I386)), SECCOMP_RET_USER_NOTIF);
    EXPECT_EQ(run(program, call(number | 0x40000000, {}, AUDIT_ARCH_X86_64)),
              SECCOMP_RET_USER_NOTIF);
  }
}

TEST(Filter, TheGuestsOwnCallsAreAllowedFromTheirPlaceAlone) {
  const auto program = build_filter(kPid, kOurs);
  for (int number = 0; number < 600; ++number) {
    seccomp_data data = call(number, {}, AUDIT_ARCH_X86_64);
    data.instruction_pointer = kOurs.value();
    if (number == SYS_rt_sigprocmask) data.args[1] = kPageSize;  // not only a question
    const bool allowed = number == SYS_clone3 || number == SYS_close || number == SYS_recvmsg ||
                         number == SYS_rt_sigaction || number == SYS_rt_sigprocmask ||
                         number == SYS_rt_sigreturn || number == SYS_mmap ||
                         may_be_about_a_file(number, {}) || may_be_about_split_memory(number, {}) ||
                         may_be_about_a_home_page(number, {});
    EXPECT_EQ(run(program, data), allowed ? SECCOMP_RET_ALLOW : verdict(number, {}))
        << syscall_name(number);
    if (!allowed) continue;
    for (const std::uint64_t other : {0x1ULL, 0x100000000ULL}) {
      data.instruction_pointer = kOurs.value() ^ other;
      EXPECT_EQ(run(program, data), SECCOMP_RET_USER_NOTIF) << syscall_name(number);
    }
  }
}

TEST(Filter, NotEvenFromThereIsMemoryMappedThatIsNotForABody) {
  const auto program = build_filter(kPid, kOurs);
  for (const std::uint64_t flags : {MAP_SHARED | MAP_ANONYMOUS, MAP_PRIVATE | MAP_LOCKED,
                                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB}) {
    seccomp_data data = call(SYS_mmap, {0, kPageSize, PROT_READ, flags}, AUDIT_ARCH_X86_64);
    data.instruction_pointer = kOurs.value();
    EXPECT_EQ(run(program, data), SECCOMP_RET_USER_NOTIF) << flags;
  }
}

TEST(Filter, NoKernelHasACallWithANegativeNumber) {
  const auto program = build_filter(kPid, kOurs);
  for (const std::uint32_t arch : {AUDIT_ARCH_X86_64, std::uint32_t{AUDIT_ARCH_I386}}) {
    for (const int number : {-1, -2, -4096, INT_MIN})
      EXPECT_EQ(run(program, call(number, {}, arch)), SECCOMP_RET_ERRNO | ENOSYS);
    EXPECT_EQ(run(program, call(INT_MAX, {}, arch)), SECCOMP_RET_USER_NOTIF);
  }
}

/// So many single pages, with two others between them, on both sides of a multiple of 4 GB.
std::vector<ForeignRange> scattered_pages(std::uint64_t count) {
  std::vector<ForeignRange> pages;
  for (ForeignAddress at(0x7f00ffff0000); pages.size() < count; at = at + 3 * kPageSize)
    pages.push_back({at, at + kPageSize});
  return pages;
}

bool is_held(const std::vector<sock_filter>& program, int number, const CallArguments& arguments) {
  return run(program, call(number, arguments, AUDIT_ARCH_X86_64)) == SECCOMP_RET_USER_NOTIF;
}

TEST(Filter, FrequentCallsAreHeldJustIfTheyTouchMemoryAtHome) {
  const auto pages = scattered_pages(64);
  const auto program = build_filter(kPid, kOurs, {pages, {}});
  EXPECT_LE(program.size(), static_cast<std::size_t>(BPF_MAXINSNS));
  constexpr std::uint64_t kAnonymous = MAP_PRIVATE | MAP_ANONYMOUS;
  std::mt19937_64 random(1);
  for (int round = 0; round < 20000; ++round) {
    const std::uint64_t at = pages.front().start.value() + (random() % 200 - 4) * kPageSize;
    const std::uint64_t size = 1 + random() % (3 * kPageSize), word = at + random() % 1024 * 4;
    const auto touches = [&](std::uint64_t start, std::uint64_t length) {
      const ForeignRange range{ForeignAddress(start), ForeignAddress(start + length)};
      return std::ranges::any_of(pages, [&](ForeignRange page) { return page.overlaps(range); });
    };
    for (const int number : {SYS_munmap, SYS_madvise})
      ASSERT_EQ(is_held(program, number, {at, size}), touches(at, size));
    ASSERT_EQ(is_held(program, SYS_mprotect, {at, size, PROT_WRITE}), touches(at, size));
    ASSERT_EQ(is_held(program, SYS_mmap, {at, size, 0, kAnonymous | MAP_FIXED}), touches(at, size));
    ASSERT_FALSE(is_held(program, SYS_mmap, {at, size, 0, kAnonymous}));
    ASSERT_EQ(is_held(program, SYS_futex, {word, FUTEX_WAIT_PRIVATE}), touches(word, 4));
    ASSERT_EQ(is_held(program, SYS_futex, {8, FUTEX_WAIT, 0, word}), touches(word, 16));
    ASSERT_EQ(is_held(program, SYS_futex, {8, FUTEX_WAKE_OP, 0, 0, word}), touches(word, 4));
    ASSERT_FALSE(is_held(program, SYS_futex, {8, FUTEX_WAKE, 0, word, word}));
  }
  EXPECT_TRUE(is_held(program, SYS_munmap, {kPageSize, 1ULL << 47}));
  EXPECT_TRUE(is_held(program, SYS_futex, {8, FUTEX_LOCK_PI_PRIVATE}));
}

TEST(Filter, WhatMayReachAPageThatIsSharedLaterIsHeldInEveryBody) {
  const auto program = build_filter(kPid, kOurs);
  for (const std::uint32_t number : {0U, kHomePages - 1}) {
    const std::uint64_t page = home_page(number).start.value();
    for (const std::uint64_t before : {0ULL, 1ULL << 30, 3ULL << 30, 1ULL << 32, 1ULL << 46})
      for (const int call : {SYS_munmap, SYS_madvise, SYS_msync, SYS_getrandom})
        EXPECT_TRUE(is_held(program, call, {page - before, before + 1})) << syscall_name(call);
    EXPECT_TRUE(is_held(program, SYS_mprotect, {page, kPageSize, PROT_WRITE}));
    EXPECT_TRUE(is_held(program, SYS_futex, {page, FUTEX_WAKE}));
    EXPECT_TRUE(is_held(program, SYS_futex, {8, FUTEX_WAIT, 0, page}));
    EXPECT_TRUE(is_held(program, SYS_clock_gettime, {CLOCK_MONOTONIC, page}));
  }
  EXPECT_TRUE(is_held(program, SYS_sigaltstack, {8}));
  EXPECT_FALSE(is_held(program, SYS_munmap, {0x7f00'0000'0000, 1ULL << 36}));
  EXPECT_FALSE(is_held(program, SYS_munmap, {kPageSize, 1ULL << 30}));
}

TEST(Filter, CallsThatLocksMatterToAreHeldForLockedMemory) {
  const auto pages = scattered_pages(2);
  const auto program = build_filter(kPid, kOurs, {{}, pages});
  const CallArguments locked{pages[0].start.value(), kPageSize};
  EXPECT_TRUE(is_held(program, SYS_madvise, locked));
  EXPECT_TRUE(is_held(program, SYS_msync, locked));
  EXPECT_FALSE(is_held(program, SYS_madvise, {pages[0].end.value(), kPageSize}));
  EXPECT_FALSE(is_held(program, SYS_mprotect, {locked[0], locked[1], PROT_WRITE}));
  EXPECT_TRUE(is_held(program, SYS_munmap, locked));
}

TEST(Filter, WithTooManyRangesToCompareAllSuchCallsAreHeld) {
  const auto program = build_filter(kPid, kOurs, {scattered_pages(5000), scattered_pages(5000)});
  EXPECT_LE(program.size(), static_cast<std::size_t>(BPF_MAXINSNS));
  EXPECT_TRUE(is_held(program, SYS_munmap, {kPageSize, kPageSize}));
}

TEST(Filter, WhatMayBeAboutMemoryAtHomeIsNotLocal) {
  const auto program = build_filter(kPid, kOurs, {scattered_pages(1), {}});
  for (const int number : {SYS_clock_gettime, SYS_sigaltstack, syscall_number("futex_waitv")})
    EXPECT_TRUE(is_held(program, number, {})) << syscall_name(number);
  for (int number = 0; number < kSyscallLimit; ++number) {
    const auto with = run(program, call(number, {}, AUDIT_ARCH_X86_64));
    EXPECT_TRUE(with == verdict(number, {}) || with == SECCOMP_RET_USER_NOTIF);
    // The guest reads clocks in the body.
    seccomp_data guests = call(number, {}, AUDIT_ARCH_X86_64);
    guests.instruction_pointer = kOurs.value();
    const bool is_local = verdict(number, {}) == SECCOMP_RET_ALLOW;
    EXPECT_TRUE(!is_local || run(program, guests) == SECCOMP_RET_ALLOW) << syscall_name(number);
  }
}

TEST(Filter, LocalCallsAreDecidedInFewSteps) {
  const auto program = build_filter(kPid, kOurs);
  EXPECT_LE(program.size(), static_cast<std::size_t>(BPF_MAXINSNS));
  for (int number = 0; number < kSyscallLimit; ++number) {
    if (syscall_row(number).call_class != CallClass::kLocal || may_be_about_a_file(number, {}) ||
        may_be_about_a_home_page(number, {}))
      continue;
    std::size_t steps = 0;
    const CallArguments arguments{0, 0, number == SYS_mprotect ? PROT_WRITE : 0U};
    EXPECT_EQ(run(program, call(number, arguments, AUDIT_ARCH_X86_64), &steps), SECCOMP_RET_ALLOW);
    EXPECT_LE(steps, number == SYS_mprotect ? 27U : 20U) << syscall_name(number);
  }
}

/// What the confined child did, in memory shared with it.
struct Witness {
  std::atomic<int> listener;
  std::atomic<int> step;
  std::atomic<long> forwarded;
  std::atomic<bool> mapped, clock, futex;
};

[[noreturn]] void confined_child(Witness& witness) {
  const auto program =
      build_filter(static_cast<std::int32_t>(::getpid()), kOurs, {{}, scattered_pages(64)});
  const sock_fprog filter{static_cast<unsigned short>(program.size()),
                          const_cast<sock_filter*>(program.data())};
  ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  witness.listener = static_cast<int>(
      ::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter));
  // From here on, whatever is not local waits for the listener.
  void* memory =
      ::mmap(nullptr, 1 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  witness.mapped = memory != MAP_FAILED && ::munmap(memory, 1 << 20) == 0;
  timespec now;
  witness.clock = ::syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now) == 0 && now.tv_sec >= 0;
  int word = 1;
  witness.futex = ::syscall(SYS_futex, &word, 129 /* FUTEX_WAKE_PRIVATE */, 1) == 0;
  witness.step = 1;
  witness.forwarded = ::syscall(SYS_getppid);
  witness.step = 2;
  __builtin_trap();  // a fault that no sanitizer reports: it could not say a word
}

TEST(Filter, TheKernelTakesItAndNotifiesOnlyWhatIsNotLocal) {
  auto* witness = new (::mmap(nullptr, sizeof(Witness), PROT_READ | PROT_WRITE,
                              MAP_SHARED | MAP_ANONYMOUS, -1, 0)) Witness{};
  witness->listener = -2;
  const pid_t child = ::fork();
  if (child == 0) confined_child(*witness);
  for (int i = 0; i < 5000 && witness->listener == -2; ++i) ::usleep(1000);
  ASSERT_GE(witness->listener.load(), 0) << "the filter was refused";

  const OwnedFd pidfd(static_cast<int>(::syscall(SYS_pidfd_open, child, 0)));
  const OwnedFd listener(
      static_cast<int>(::syscall(SYS_pidfd_getfd, pidfd.get(), witness->listener.load(), 0)));
  ASSERT_TRUE(listener.valid());
  pollfd waiting{listener.get(), POLLIN, 0};
  ASSERT_EQ(::poll(&waiting, 1, 5000), 1);
  seccomp_notif notification{};
  ASSERT_EQ(::ioctl(listener.get(), SECCOMP_IOCTL_NOTIF_RECV, &notification), 0);
  EXPECT_EQ(notification.data.nr, SYS_getppid) << "the first call that was not local";
  EXPECT_EQ(witness->step.load(), 1);
  seccomp_notif_resp response{};
  response.id = notification.id;
  response.val = 424242;
  ASSERT_EQ(::ioctl(listener.get(), SECCOMP_IOCTL_NOTIF_SEND, &response), 0);

  int status = 0;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGILL);
  EXPECT_TRUE(witness->mapped && witness->clock && witness->futex);
  EXPECT_EQ(witness->forwarded.load(), 424242);
  EXPECT_EQ(witness->step.load(), 2);
  ::munmap(witness, sizeof(Witness));
}

}  // namespace
}  // namespace drover::filter_test
