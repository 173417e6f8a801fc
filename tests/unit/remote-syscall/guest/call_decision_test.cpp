#include "remote-syscall/guest/calls/call_decision.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <linux/audit.h>
#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "remote-syscall/guest/body/body_journal.h"

namespace drover::call_decision_test {
namespace {

using enum CallDecision::Way;

/// To decide is to have no effect, on a journal either.
class UntouchedJournal : public BodyJournal {
 public:
  bool has_sleep_at_home = false;

  bool is_replay() const override { return true; }
  bool sleeps_at_home(const HeldCall& /*call*/) const override { return has_sleep_at_home; }
  Result<ShortAnswer> answer(const HeldCall&, const Execute&) override { return touched(); }
  std::int64_t read_clock(const BodyThread&, clockid_t, std::uint64_t, std::int64_t) override {
    return *touched();
  }
  std::uint64_t settle_instruction(ForeignAddress, std::uint64_t) override { return *touched(); }
  Status settle_cpu_time(const BodyThread&, Bytes&) override { return touched(), Status{}; }
  bool maps_again(const BodyThread&, const CallRequest&, bool) override { return touched() != 0; }
  void note_doubt(Doubt /*doubt*/) override { touched(); }

 private:
  static ShortAnswer touched() {
    ADD_FAILURE() << "the journal was used";
    return 0;
  }
};

/// This program's memory is the body's.
class CallDecisionTest : public testing::Test {
 protected:
  static constexpr int kNumbers = 600;

  CallDecisionTest() {
    body_.pid = body_.home_pid = getpid();
    body_.memory = *ForeignMemory::of(getpid());
    body_.threads.emplace_back();
  }

  static std::uint64_t address_of(const auto& object) {
    return reinterpret_cast<std::uint64_t>(&object);
  }

  void protect() {
    body_.journal = &journal_;
    VdsoHooks::Places places{{}, ForeignAddress(address_of(vdso_[64]))};
    places.functions.fill(ForeignAddress(address_of(vdso_)));
    ASSERT_TRUE(body_.vdso_hooks.set_clocks(body_.memory, places));
  }

  CallDecision decide(int number, const CallArguments& arguments = {},
                      std::uint32_t arch = AUDIT_ARCH_X86_64) const {
    seccomp_data call{number, arch, 0, {}};
    std::ranges::copy(arguments, call.args);
    return decide_call(body_, body_.leader(), call, circumstances_);
  }

  /// Each number, with arguments that choose among the table's exceptions.
  void walk_table(const std::function<void(const CallDecision&, CallClass)>& check) const {
    for (int number = 0; number < kNumbers; ++number) {
      for (const std::uint64_t value : {0UL, 1UL, 2UL, 0x22UL, address_of(brief_), ~0UL}) {
        SCOPED_TRACE(fmt::format("{} with {:#x}", syscall_name(number), value));
        CallArguments arguments;
        arguments.fill(value);
        check(decide(number, arguments), classify_call(number, arguments, body_.home_pid));
      }
    }
  }

  Body body_;
  CallCircumstances circumstances_;
  UntouchedJournal journal_;
  std::array<char, 256> vdso_{};
  timespec brief_{0, 1000};
};

TEST_F(CallDecisionTest, EachClassOfTheTableHasItsWays) {
  protect();
  const std::map<CallClass, std::set<CallDecision::Way>> expected{
      {CallClass::kLocal, {kInBody, kClock, kRandom, kUnrecordedRandom}},
      {CallClass::kForwarded, {kForwarded, kSleep}},
      {CallClass::kFollowed, {kForwarded}},
      {CallClass::kBoth, {kMirrored}},
      {CallClass::kServed, {kClone, kMapFile, kTrial}},
      {CallClass::kExit, {kExit}},
      {CallClass::kComeHome, {kComeHome, kExec, kTrial}}};
  std::map<CallClass, std::set<CallDecision::Way>> found;
  walk_table([&](const CallDecision& call, CallClass call_class) {
    if (call.number != SYS_restart_syscall) found[call_class].insert(call.way);
  });
  EXPECT_EQ(found, expected);
}

TEST_F(CallDecisionTest, AReplayWaitsForAllThatHomeOrTheJournalAnswers) {
  protect();
  walk_table([](const CallDecision& call, CallClass call_class) {
    const bool is_input = call.way == kClock || call.way == kRandom;
    const bool stays_in_body = call_class == CallClass::kLocal || call_class == CallClass::kBoth ||
                               call.sleep || call.number == SYS_restart_syscall;
    EXPECT_EQ(call.is_journaled(), is_input || !stays_in_body);
  });
}

TEST_F(CallDecisionTest, WithoutAJournalNothingIsRecorded) {
  walk_table([](const CallDecision& call, CallClass) {
    EXPECT_TRUE(call.way != kClock && call.way != kRandom && call.way != kUnrecordedRandom);
  });
  EXPECT_EQ(decide(SYS_time).way, kUnrecordedClock);
}

TEST_F(CallDecisionTest, TheProcessesOwnFilterComesFirst) {
  protect();
  ASSERT_TRUE(body_.own_filters.add({BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)}));
  walk_table([](const CallDecision& call, CallClass) {
    EXPECT_TRUE(call.way == kComeHome || (call.way == kDenied && call.result == -EPERM));
  });
  EXPECT_EQ(decide(SYS_getppid).way, kDenied);
}

TEST_F(CallDecisionTest, OtherArchitecturesComeHome) {
  for (int number = 0; number < kNumbers; ++number) {
    EXPECT_EQ(decide(number, {}, AUDIT_ARCH_I386).way, kComeHome);
    EXPECT_EQ(decide(number | __X32_SYSCALL_BIT).way, kComeHome);
  }
}

TEST_F(CallDecisionTest, MemoryThatStaysHomeIsUsedThere) {
  constexpr std::uint64_t kShared = 1 << 20;
  body_.stays_home = {{ForeignAddress(kShared), ForeignAddress(kShared + 2 * kPageSize)}};
  EXPECT_EQ(decide(SYS_futex, {kShared, FUTEX_WAKE}).way, kForwarded);
  EXPECT_EQ(decide(SYS_futex, {kShared, FUTEX_REQUEUE}).way, kComeHome);
  EXPECT_EQ(decide(SYS_munmap, {kShared, 2 * kPageSize}).way, kUnmapInP);
  EXPECT_EQ(decide(SYS_munmap, {kShared, kPageSize}).way, kComeHome);
}

TEST_F(CallDecisionTest, HomeIsAskedWhetherACallWouldFail) {
  const CallArguments huge{0, 1 << 21, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB};
  EXPECT_EQ(decide(SYS_mmap, huge).way, kTrial);
  EXPECT_TRUE(decide(SYS_mmap, huge).is_journaled());
  EXPECT_EQ(decide(SYS_mlock).way, kTrial);
  EXPECT_EQ(decide(SYS_munlockall).way, kComeHome);
  ASSERT_TRUE(body_.own_filters.add({BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)}));
  EXPECT_EQ(decide(SYS_mmap, huge).way, kTrial);
  EXPECT_EQ(decide(SYS_shmget).way, kComeHome);
}

TEST_F(CallDecisionTest, ABriefSleepIsLocalUnlessHomeHasAPartInIt) {
  protect();
  const auto way = [this] { return decide(SYS_nanosleep, {address_of(brief_)}).way; };
  EXPECT_EQ(way(), kSleep);
  journal_.has_sleep_at_home = true;
  EXPECT_EQ(way(), kForwarded);
  journal_.has_sleep_at_home = false;
  circumstances_.is_restarted = true;
  EXPECT_EQ(way(), kForwarded);
  EXPECT_EQ(decide(SYS_restart_syscall).way, kInBody);
  circumstances_.sleeps_at_home = true;
  EXPECT_EQ(decide(SYS_restart_syscall).way, kForwarded);
}

TEST_F(CallDecisionTest, AskingAboutGuardsUsesNoneUp) {
  const CallArguments guard{1 << 20, kPageSize, kMadvGuardInstall};
  EXPECT_EQ(decide(SYS_madvise, guard).way, kTrial);
  body_.guard_pages_left = 1;
  for (int i = 0; i < 2; ++i) EXPECT_EQ(decide(SYS_madvise, guard).way, kGuards);
}

}  // namespace
}  // namespace drover::call_decision_test
