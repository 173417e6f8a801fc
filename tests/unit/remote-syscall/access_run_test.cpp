#include "remote-syscall/access_run.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <initializer_list>
#include <random>
#include <string>
#include <tuple>

#include "remote-syscall/memory_access.h"

namespace drover::access_run_test {
namespace {

constexpr ForeignAddress kRunStart(0x400000);
constexpr ForeignRange kSharedPage{ForeignAddress(0x7000), ForeignAddress(0x8000)};

Bytes machine_code(std::initializer_list<int> code) {
  Bytes made;
  for (const int byte : code) made.push_back(static_cast<std::byte>(byte));
  return made;
}

class ProgramText final : public MemoryReader {
 public:
  explicit ProgramText(Bytes code) : code_(std::move(code)) {}
  Result<std::size_t> read(ForeignAddress from, std::span<std::byte> into) override {
    if (from < kRunStart || from - kRunStart >= code_.size()) return 0;
    const std::size_t size = std::min(into.size(), code_.size() - (from - kRunStart));
    std::ranges::copy(ByteView(code_).subspan(from - kRunStart, size), into.begin());
    return size;
  }

 private:
  Bytes code_;
};

/// rdi and r12 lead to the shared page, the other registers elsewhere.
std::optional<AccessRun> run_of(Bytes code) {
  Registers registers{};
  registers.rip = kRunStart.value();
  registers.rdi = registers.r12 = kSharedPage.start.value();
  ProgramText text(std::move(code));
  return AccessRun::at(registers, text, {kSharedPage});
}

TEST(AccessRun, EndsWithTheLastAccessAndHasATrapForEachWayOut) {
  const auto run = run_of(machine_code({
      0x48, 0x8b, 0x07,                    // mov rax,[rdi]
      0x85, 0xc0,                          // test eax,eax
      0x0f, 0x84, 0x00, 0x01, 0x00, 0x00,  // je +0x100
      0x48, 0x8d, 0x50, 0xff,              // lea rdx,[rax-1]
      0xf0, 0x48, 0x0f, 0xb1, 0x17,        // lock cmpxchg [rdi],rdx
      0x75, 0xed,                          // jne to the test
  }));
  ASSERT_TRUE(run);
  EXPECT_EQ(run->code(),
            machine_code({0x48, 0x8b, 0x07, 0x85, 0xc0, 0x74, 11,   0x48, 0x8d, 0x50,
                          0xff, 0xf0, 0x48, 0x0f, 0xb1, 0x17, 0xcc, 0x90, 0xcc, 0x90}));
  EXPECT_EQ(run->goes_on_at(7), kRunStart + 11);
  EXPECT_EQ(run->goes_on_at(17), kRunStart + 20);
  EXPECT_EQ(run->goes_on_at(18), kRunStart + 11 + 0x100);
  EXPECT_EQ(run->goes_on_at(19), kRunStart + 11 + 0x100);
  EXPECT_FALSE(run->goes_on_at(1));
  EXPECT_FALSE(run->goes_on_at(20));
}

TEST(AccessRun, DependsOnlyOnRegistersThatItReadsBeforeItWritesThem) {
  const std::tuple<const char*, Bytes, std::string> all[] = {
      {"mov eax,ecx", machine_code({0x89, 0xc8}), "c"},
      {"mov eax,ecx", machine_code({0x8b, 0xc1}), "c"},
      {"mov ecx,1; mov eax,ecx", machine_code({0xb9, 1, 0, 0, 0, 0x89, 0xc8}), ""},
      {"lea eax,[rdx+1]", machine_code({0x8d, 0x42, 1}), "d"},
      {"add eax,ecx", machine_code({0x01, 0xc8}), "ac"},
      {"add eax,[rdi]", machine_code({0x03, 0x07}), "a"},
      {"cmp eax,1", machine_code({0x3d, 1, 0, 0, 0}), "a"},
      {"or edx,1", machine_code({0x83, 0xca, 1}), "d"},
      {"shl edx,1", machine_code({0xd1, 0xe2}), "d"},
      {"dec edx", machine_code({0xff, 0xca}), "d"},
      {"test eax,1", machine_code({0xa9, 1, 0, 0, 0}), "a"},
      {"je; test edx,ecx", machine_code({0x74, 0x40, 0x85, 0xca}), "cd"},
      {"cmove eax,ecx", machine_code({0x0f, 0x44, 0xc1}), "ac"},
      {"xchg [rdi],ecx", machine_code({0x87, 0x0f}), "c"},
      {"lock xadd [rdi],edx", machine_code({0xf0, 0x0f, 0xc1, 0x17}), "d"},
      {"lock cmpxchg [rdi],edx", machine_code({0xf0, 0x0f, 0xb1, 0x17}), "ad"},
  };
  Registers ones{};
  ones.rax = ones.rcx = ones.rdx = ones.rdi = ones.eflags = 1;
  for (const auto& [name, between, expected] : all) {
    Bytes code = machine_code({0x8b, 0x1f, 0x8b, 0x1f});  // twice mov ebx,[rdi]
    code.insert(code.begin() + 2, between.begin(), between.end());
    const auto run = run_of(code);
    ASSERT_TRUE(run) << name;
    const Registers in = inputs_of_run(run->code(), ones);
    EXPECT_EQ(std::string(in.rax, 'a').append(in.rcx, 'c').append(in.rdx, 'd'), expected) << name;
    EXPECT_TRUE(in.rdi == 1 && in.eflags == 1) << name;
  }
}

TEST(AccessRun, LeavesTheRegistersThatItHasNotWrittenOnItsWay) {
  // mov eax,[rdi]; je; mov edx,[rdi]
  const auto run = run_of(machine_code({0x8b, 0x07, 0x74, 0x40, 0x8b, 0x17}));
  ASSERT_TRUE(run);
  Registers stopped{};
  stopped.rax = stopped.rcx = stopped.rdx = 1;
  for (const auto& [offset, rax, rdx] : {std::tuple{0U, 0U, 0U}, {4, 1, 0}, {7, 1, 1}, {9, 1, 0}}) {
    stopped.rip = offset;
    const auto after = run->goes_on_with({}, stopped);
    ASSERT_TRUE(after);
    EXPECT_EQ(ForeignAddress(after->rip), run->goes_on_at(offset));
    EXPECT_TRUE(after->rax == rax && after->rcx == 0 && after->rdx == rdx) << offset;
  }
}

TEST(AccessRun, FollowsAJump) {
  // mov eax,[rdi]; jmp over a ret; mov [r12+8],eax
  const auto run = run_of(machine_code({0x8b, 0x07, 0xeb, 1, 0xc3, 0x41, 0x89, 0x44, 0x24, 8}));
  ASSERT_TRUE(run);
  EXPECT_EQ(run->code(), machine_code({0x8b, 0x07, 0x41, 0x89, 0x44, 0x24, 8, 0xcc, 0x90}));
  EXPECT_EQ(run->goes_on_at(2), kRunStart + 5);
}

TEST(AccessRun, EndsBeforeWhatMayTouchOtherMemory) {
  const std::pair<const char*, Bytes> all[] = {
      {"mov [rsi],eax", machine_code({0x89, 0x06})},
      {"mov eax,[r15]", machine_code({0x41, 0x8b, 0x07})},
      {"mov eax,[rdi-4]", machine_code({0x8b, 0x47, 0xfc})},
      {"mov rax,[rdi+4092]", machine_code({0x48, 0x8b, 0x87, 0xfc, 0x0f, 0, 0})},
      {"mov eax,[rdi+rax]", machine_code({0x8b, 0x04, 0x07})},
      {"mov eax,[rdi+r12]", machine_code({0x42, 0x8b, 0x04, 0x27})},
      {"mov eax,fs:[rdi]", machine_code({0x64, 0x8b, 0x07})},
      {"lea rax,[rip]", machine_code({0x48, 0x8d, 0x05, 0, 0, 0, 0})},
      {"push qword [rdi]", machine_code({0xff, 0x37})},
      {"mov ds,eax", machine_code({0x48, 0x8e, 0xd8})},
      {"loop", machine_code({0xe2, 0})},
      {"jmp rax", machine_code({0xff, 0xe0})},
      {"syscall", machine_code({0x0f, 0x05})},
      {"mov rdi,rax", machine_code({0x48, 0x8b, 0xf8})},
      {"add rdi,8", machine_code({0x48, 0x83, 0xc7, 8})},
      {"xchg rax,rdi", machine_code({0x48, 0x87, 0xf8})},
      {"mov edi,1", machine_code({0xbf, 1, 0, 0, 0})},
  };
  const Bytes load = machine_code({0x8b, 0x07});  // mov eax,[rdi]
  for (const auto& [name, between] : all) {
    Bytes code = load;
    code.insert(code.end(), between.begin(), between.end());
    code.insert(code.end(), load.begin(), load.end());
    const auto run = run_of(code);
    ASSERT_TRUE(run) << name;
    EXPECT_EQ(run->code(), machine_code({0x8b, 0x07, 0xcc, 0x90})) << name;
  }
}

TEST(AccessRun, IsNoneIfItDoesNotBeginWithAKnownAccess) {
  EXPECT_FALSE(run_of(machine_code({0x0f, 0x11, 0x07})));        // movups [rdi],xmm0
  EXPECT_FALSE(run_of(machine_code({0x85, 0xc0, 0x8b, 0x07})));  // test eax,eax; mov eax,[rdi]
  EXPECT_FALSE(run_of(machine_code({0x8b, 0x47})));              // cut off
}

TEST(AccessRun, FitsIntoAMessageWhateverTheCodeIs) {
  const Bytes pieces[] = {machine_code({0x48, 0xc7, 0x87, 8, 0, 0, 0, 1, 0, 0, 0}),
                          machine_code({0x74, 0}), machine_code({0xeb, 0xf0})};
  std::mt19937 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): the same in every run
  for (int i = 0; i < 1000; ++i) {
    Bytes code = pieces[0];
    while (code.size() < 300) {
      const Bytes& piece = pieces[random() % 16 == 0 ? 2 : random() % 2];
      code.insert(code.end(), piece.begin(), piece.end());
    }
    const auto run = run_of(code);
    ASSERT_TRUE(run);
    MemoryAccess access;
    access.run = run->code();
    const auto decoded = MemoryAccess::decode(access.encode());
    ASSERT_TRUE(decoded);
    EXPECT_EQ(decoded->run, run->code());
  }
}

/// `between` stands before an exchange, and rax has `word`.
std::optional<Registers> at_exchange(Bytes between, std::uint64_t word) {
  const std::size_t offset = between.size();
  between.append_range(machine_code({0xf0, 0x48, 0x0f, 0xb1, 0x17}));  // lock cmpxchg [rdi],rdx
  Registers registers{};
  registers.rax = word;
  const bool has_arrived = WordAccess::go_to_exchange(between, registers).has_value();
  EXPECT_EQ(registers.rip, has_arrived ? offset : 0);
  EXPECT_TRUE(has_arrived || registers.rdx == 0);
  return has_arrived ? std::optional(registers) : std::nullopt;
}

TEST(WordAccess, GoesFromTheLoadOfAPostToItsExchange) {
  const Bytes post = machine_code({
      0x3d, 0xff, 0xff, 0xff, 0x7f,  // cmp eax,0x7fffffff
      0x74, 0x20,                    // je
      0x48, 0x8d, 0x50, 0x01,        // lea rdx,[rax+1]
  });
  EXPECT_EQ(at_exchange(post, 0x3'0000'0005).value().rdx, 0x3'0000'0006);
  EXPECT_FALSE(at_exchange(post, 0x3'7fff'ffff));
}

TEST(WordAccess, GoesFromTheLoadOfAWaiterToItsExchange) {
  const Bytes wait = machine_code({
      0x85, 0xc0,                                                  // test eax,eax
      0x74, 0x20,                                                  // je
      0x48, 0xba, 0xff, 0xff, 0xff, 0xff, 0xfe, 0xff, 0xff, 0xff,  // mov rdx,-0x100000001
      0x48, 0x01, 0xc2,                                            // add rdx,rax
  });
  EXPECT_EQ(at_exchange(wait, 0x3'0000'0005).value().rdx, 0x2'0000'0004);
  EXPECT_FALSE(at_exchange(wait, 0x3'0000'0000));
}

TEST(WordAccess, ExtendsConstantsAndResultsAsTheCpuDoes) {
  const auto rdx_after = [](std::initializer_list<int> code) {
    return at_exchange(machine_code(code), 0x3'0000'0000).value().rdx;
  };
  EXPECT_EQ(rdx_after({0x48, 0xc7, 0xc2, 0xff, 0xff, 0xff, 0xff}), UINT64_MAX);  // mov rdx,-1
  EXPECT_EQ(rdx_after({0xba, 0xff, 0xff, 0xff, 0xff}), UINT32_MAX);              // mov edx,-1
  EXPECT_EQ(rdx_after({0x48, 0x83, 0xc2, 0xff}), UINT64_MAX);                    // add rdx,-1
  EXPECT_EQ(rdx_after({0x83, 0xea, 0x01}), UINT32_MAX);                          // sub edx,1
  EXPECT_EQ(rdx_after({0x8d, 0x50, 0xff}), UINT32_MAX);                          // lea edx,[rax-1]
}

TEST(WordAccess, DoesNotGuessAtOtherCode) {
  EXPECT_FALSE(at_exchange(machine_code({0x75, 0x20}), 1));              // jne, by earlier flags
  EXPECT_FALSE(at_exchange(machine_code({0x85, 0xc0, 0x78, 0x20}), 1));  // test eax,eax; js
  EXPECT_FALSE(at_exchange(machine_code({0x48, 0xd1, 0xe2}), 1));        // shl rdx,1
  EXPECT_FALSE(at_exchange(machine_code({0x48, 0x8b, 0x17}), 1));        // mov rdx,[rdi]
}

TEST(AccessRun, ALongerOneIsRefused) {
  MemoryAccess access;
  access.run.resize(MemoryAccess::kMostRunBytes + 1);
  EXPECT_FALSE(MemoryAccess::decode(access.encode()));
}

}  // namespace
}  // namespace drover::access_run_test
