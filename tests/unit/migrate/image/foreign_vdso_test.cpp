#include "migrate/image/foreign_vdso.h"

#include <dlfcn.h>
#include <gtest/gtest.h>
#include <link.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/time.h>

#include <cerrno>
#include <cstring>
#include <ctime>

#include "common/clock.h"

namespace drover::foreign_vdso_test {
namespace {

/// Memory with this content that can be executed, or that leads anywhere else. Never given back.
std::byte* executable(ByteView content) {
  void* at =
      mmap(nullptr, content.size(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (at == MAP_FAILED) return nullptr;
  std::memcpy(at, content.data(), content.size());
  mprotect(at, content.size(), PROT_READ | PROT_EXEC);
  return static_cast<std::byte*>(at);
}

/// A copy of our own vDSO as it stands in a body on another kernel.
class CopiedVdso : public testing::Test {
 protected:
  void SetUp() override {
    const auto own = own_vdso();
    ASSERT_TRUE(own);
    own_ = *own;
    Bytes copy(own_.begin(), own_.end());
    const std::byte* calls = executable(calls_for_vdso());
    ASSERT_TRUE(lead_to_calls(copy, ForeignAddress(reinterpret_cast<std::uint64_t>(calls))));
    copy_ = executable(copy);
    ASSERT_NE(copy_, nullptr);
  }

  /// The function of the copy that programs find under this name.
  template <typename Function>
  Function* find(const char* name) const {
    void* vdso = dlopen("linux-vdso.so.1", RTLD_NOW | RTLD_NOLOAD);
    const auto* at = vdso ? static_cast<const std::byte*>(dlsym(vdso, name)) : nullptr;
    if (!at) return nullptr;
    return reinterpret_cast<Function*>(copy_ + (at - own_.data()));
  }

  ByteView own_;
  std::byte* copy_ = nullptr;
};

TEST_F(CopiedVdso, TellsTheTime) {
  auto* clock = find<int(clockid_t, timespec*)>("__vdso_clock_gettime");
  ASSERT_NE(clock, nullptr);
  for (const clockid_t id : {CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_PROCESS_CPUTIME_ID}) {
    timespec before{};
    timespec told{};
    timespec after{};
    clock_gettime(id, &before);
    EXPECT_EQ(clock(id, &told), 0);
    clock_gettime(id, &after);
    EXPECT_LE(in_ns(before), in_ns(told));
    EXPECT_LE(in_ns(told), in_ns(after));
  }
  EXPECT_EQ(clock(12345, nullptr), -EINVAL);

  auto* seconds = find<time_t(time_t*)>("__vdso_time");
  ASSERT_NE(seconds, nullptr);
  EXPECT_NEAR(static_cast<double>(seconds(nullptr)), static_cast<double>(time(nullptr)), 1);
  auto* day = find<int(timeval*, void*)>("__vdso_gettimeofday");
  ASSERT_NE(day, nullptr);
  timeval now{};
  EXPECT_EQ(day(&now, nullptr), 0);
  EXPECT_NEAR(static_cast<double>(now.tv_sec), static_cast<double>(time(nullptr)), 1);
}

TEST_F(CopiedVdso, KnowsTheCpu) {
  auto* cpu = find<long(unsigned*, unsigned*, void*)>("__vdso_getcpu");
  ASSERT_NE(cpu, nullptr);
  unsigned number = ~0U;
  EXPECT_EQ(cpu(&number, nullptr, nullptr), 0);
  EXPECT_LT(number, static_cast<unsigned>(CPU_SETSIZE));
}

TEST_F(CopiedVdso, GivesRandomBytesWithoutAState) {
  auto* random =
      find<ssize_t(void*, std::size_t, unsigned, void*, std::size_t)>("__vdso_getrandom");
  if (!random) GTEST_SKIP() << "not in this kernel's vDSO";
  std::array<std::uint64_t, 2> bytes{};
  EXPECT_EQ(random(bytes.data(), sizeof bytes, 0, nullptr, 0), 16);
  EXPECT_NE(bytes[0], bytes[1]);
  std::array<std::byte, 256> parameters{};
  EXPECT_EQ(random(nullptr, 0, 0, parameters.data(), ~std::size_t{0}), -ENOSYS);
}

TEST_F(CopiedVdso, IsOfTheSameBuild) {
  EXPECT_FALSE(vdso_build(own_).empty());
  EXPECT_EQ(vdso_build({copy_, own_.size()}), vdso_build(own_));
}

TEST(ForeignVdso, OnlyAVdsoIsTaken) {
  const ForeignAddress calls(kPageSize);
  Bytes bytes(2 * kPageSize);
  EXPECT_FALSE(lead_to_calls(bytes, calls));
  EXPECT_EQ(vdso_build(bytes), "");
  const auto own = own_vdso();
  ASSERT_TRUE(own);
  for (std::size_t size = 0; size < own->size(); size += 61) {
    Bytes cut(own->begin(), own->begin() + static_cast<std::ptrdiff_t>(size));
    static_cast<void>(lead_to_calls(cut, calls));
    static_cast<void>(vdso_build(cut));
  }
}

// Each may be as long as all of it: a liar would keep a guest busy.
TEST(ForeignVdso, HasFewSegments) {
  Elf64_Ehdr header{};
  std::memcpy(header.e_ident, ELFMAG, SELFMAG);
  header.e_phoff = sizeof header;
  header.e_phnum = 50;
  Bytes bytes(2 * kPageSize);
  std::memcpy(bytes.data(), &header, sizeof header);
  EXPECT_EQ(vdso_build(bytes), "");
  header.e_phnum = 5;
  std::memcpy(bytes.data(), &header, sizeof header);
  EXPECT_NE(vdso_build(bytes), "");
}

}  // namespace
}  // namespace drover::foreign_vdso_test
