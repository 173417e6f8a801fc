#include <gtest/gtest.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <random>
#include <thread>

#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {
namespace {

sock_filter bpf(unsigned code, std::uint64_t k = 0, std::uint64_t yes = 0, std::uint64_t no = 0) {
  return {static_cast<std::uint16_t>(code), static_cast<std::uint8_t>(yes),
          static_cast<std::uint8_t>(no), static_cast<std::uint32_t>(k)};
}

/// It answers getppid(2) with an errno that it computes from the first two arguments.
std::vector<sock_filter> random_filter(std::mt19937_64& dice) {
  constexpr unsigned kOperations[] = {BPF_ADD, BPF_SUB, BPF_MUL, BPF_AND, BPF_OR, BPF_XOR};
  constexpr unsigned kTests[] = {BPF_JEQ, BPF_JGT, BPF_JGE, BPF_JSET};
  constexpr unsigned kWithConstant[] = {BPF_ALU | BPF_LSH, BPF_ALU | BPF_RSH, BPF_ALU | BPF_DIV,
                                        BPF_LD, BPF_LDX};
  constexpr unsigned kPlain[] = {
      BPF_ST,           BPF_STX, BPF_LD | BPF_MEM, BPF_LDX | BPF_MEM, BPF_MISC, BPF_MISC | BPF_TXA,
      BPF_ALU | BPF_NEG};
  const auto one_of = [&](const auto& codes) { return codes[dice() % std::size(codes)]; };
  std::vector<sock_filter> code{bpf(BPF_ABS), bpf(BPF_JMP | BPF_JEQ, SYS_getppid, 1),
                                bpf(BPF_RET, SECCOMP_RET_ALLOW), bpf(BPF_ST)};
  for (unsigned left = 12; left > 0; --left) {
    const unsigned source = dice() % 2 == 0 ? BPF_K : BPF_X;
    const sock_filter choices[] = {
        bpf(BPF_ABS, offsetof(seccomp_data, args) + dice() % 4 * 4),
        bpf(BPF_ALU | one_of(kOperations) | source, dice() % 8),
        bpf(one_of(kWithConstant), 1 + dice() % 7), bpf(one_of(kPlain)),
        bpf(BPF_JMP | one_of(kTests) | source, dice() % 8, dice() % left, dice() % left)};
    code.push_back(one_of(choices));
  }
  code.insert(code.end(), {bpf(BPF_ALU | BPF_AND, SECCOMP_RET_DATA),
                           bpf(BPF_ALU | BPF_OR, SECCOMP_RET_ERRNO), bpf(BPF_RET | BPF_A)});
  return code;
}

/// The calling thread keeps the filters.
void compare_with_kernel(unsigned seed) {
  std::mt19937_64 dice(seed);
  SeccompFilters filters;
  ASSERT_EQ(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
  for (int call = 0; call < 40; ++call) {
    if (call % 20 == 0) {
      auto code = random_filter(dice);
      const sock_fprog program{static_cast<unsigned short>(code.size()), code.data()};
      ASSERT_EQ(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program), 0);
      ASSERT_TRUE(filters.add(code));
    }
    const std::uint64_t a = dice() & 0x700000007, b = dice() & 0x8000000780000007;
    const std::int64_t result = syscall(SYS_getppid, a, b) < 0 ? -errno : 0;
    EXPECT_EQ(filters.error_of(SYS_getppid, {a, b}), result) << seed;
    EXPECT_EQ(filters.error_of(SYS_getppid, {a}).value_or(result), result) << seed;
  }
}

TEST(SeccompFilters, AnswerAsTheKernelDoes) {
  for (unsigned seed = 0; seed < 300; ++seed) std::thread(compare_with_kernel, seed).join();
}

TEST(SeccompFilters, ThatLeadOutsideOfThemselvesAreRefused) {
  for (const sock_filter& first : {bpf(BPF_JMP, 1), bpf(BPF_JMP | BPF_JEQ, 0, 0, 1),
                                   bpf(BPF_ST, BPF_MEMWORDS), bpf(BPF_ABS, sizeof(seccomp_data))})
    EXPECT_FALSE(SeccompFilters().add({first, bpf(BPF_RET)}));
  EXPECT_FALSE(SeccompFilters().add({bpf(BPF_ABS)}));
}

TEST(SeccompFilters, ThatLookAtABuffersAddressLeaveTheCallToHome) {
  SeccompFilters filters;
  ASSERT_TRUE(
      filters.add({bpf(BPF_ABS, offsetof(seccomp_data, args)), bpf(BPF_JMP | BPF_JEQ, 4096, 1),
                   bpf(BPF_RET), bpf(BPF_RET, SECCOMP_RET_ALLOW)}));
  EXPECT_TRUE(passes(filters, SYS_close, {4096}));
  EXPECT_FALSE(passes(filters, SYS_uname, {4096}));
  EXPECT_FALSE(result_of_denied(filters, SYS_uname, {4096}));
}

}  // namespace
}  // namespace drover
