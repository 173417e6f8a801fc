// This CPU has the instructions that another one would fault at. So a child stops at one that
// faults everywhere, and finds the real one in its place by the time that the fault is looked at.
#include "remote-syscall/guest/cpu/cpu_faults.h"

#include <cpuid.h>

#include <array>
#include <string_view>

#include "common/process/threads/queued_signal.h"
#include "tests/unit/traced_child.h"

namespace drover::cpu_faults_test {
namespace {

constexpr std::string_view kCpuid = "\x0f\xa2";
constexpr std::string_view kXsavec = "\x0f\xc7\x64\x24\x40";

void no_op(int /*signal*/) {}

/// Whether the signal is blocked, and has its handler.
bool is_untouched(int signal) {
  sigset_t mask;
  struct sigaction action {};
  sigprocmask(SIG_BLOCK, nullptr, &mask);
  sigaction(signal, nullptr, &action);
  return sigismember(&mask, signal) == 1 && action.sa_handler == no_op;
}

class CpuFaults : public ::testing::Test {
 protected:
  /// The child runs `run` with `signal` handled and blocked, up to its fault.
  void run_to_fault(int signal, int (*run)()) {
    child_.emplace([=] {
      sigset_t mask;
      sigemptyset(&mask);
      sigaddset(&mask, signal);
      std::signal(signal, no_op);
      std::signal(SIGUSR1, no_op);
      sigprocmask(SIG_BLOCK, &mask, nullptr);
      pause();
      const int status = run();
      return status != 0 ? status : is_untouched(signal) ? 0 : 9;
    });
    child_->await_sleep();
    child_->seize();
    child_->interrupt();
    body_.scratch = *child_->make_scratch();
    body_.memory = *ForeignMemory::of(child_->pid());
    body_.threads.push_back({child_->pid(), 1, child_->thread(), 0, signal_bit(signal)});
    body_.actions[signal - 1].handler = reinterpret_cast<std::uint64_t>(no_op);
    kill(child_->pid(), SIGUSR1);
    for (int deliver = 0; deliver != signal;) {
      ASSERT_TRUE(thread().resume(deliver));
      const Stop stop = *thread().wait_for_stop();
      ASSERT_FALSE(stop.gone());
      deliver = stop.kind == Stop::Kind::kSignal ? stop.signal : 0;
    }
    info_ = *thread().signal_info();
  }
  CpuFault take_as(std::string_view code) {
    EXPECT_TRUE(body_.memory.write(ForeignAddress(thread().registers()->rip), as_bytes(code)));
    return *take_cpu_fault(body_.home_cpu, body_.memory, thread(), info_);
  }
  int finish() {
    EXPECT_TRUE(undo_forced_signal(body_, body_.leader(), info_.si_signo));
    child_->detach();
    return child_->end();
  }
  TracedThread& thread() { return child_->thread(); }

  std::optional<TracedChild> child_;
  Body body_;
  siginfo_t info_{};
};

TEST_F(CpuFaults, CpuidAnswersAsHomesAndABlockedSignalStaysSo) {
  run_to_fault(SIGSEGV, [] {
    CpuidAnswer a{7, 0, 1, 0};
    asm volatile("hlt; nop" : "+a"(a.eax), "+b"(a.ebx), "+c"(a.ecx), "+d"(a.edx));
    return a == CpuidAnswer{11, 12, 13, 14} ? 0 : 1;
  });
  EXPECT_EQ(take_as(kCpuid), CpuFault::kNone) << "it is not trapped";
  const std::array<std::uint32_t, 7> table{1, 7, 1, 11, 12, 13, 14};
  body_.home_cpu.cpuid = *CpuidTable::decode(std::as_bytes(std::span(table)));
  EXPECT_EQ(take_as("\xf4"), CpuFault::kNone);
  EXPECT_EQ(take_as(kCpuid), CpuFault::kEmulated);
  EXPECT_EQ(finish(), 0);
}

int save_and_restore_vector() {
  const std::array<std::uint64_t, 4> before{1, 2, 3, 4};
  std::array<std::uint64_t, 4> after{};
  asm volatile(
      "mov %%rsp,%%rbx; sub $2048,%%rsp; and $-64,%%rsp; vmovdqu (%1),%%ymm7;"
      "ud2; nop; nop; nop; vzeroall; xrstor 64(%%rsp); vmovdqu %%ymm7,(%0); mov %%rbx,%%rsp"
      :
      : "S"(after.data()), "D"(before.data()), "a"(6), "d"(0)
      : "rbx", "xmm7", "memory");
  return after == before ? 0 : 1;
}

TEST_F(CpuFaults, XsavecStoresWhatXrstorLoads) {
  if (!__builtin_cpu_supports("avx")) GTEST_SKIP() << "it needs AVX";
  body_.home_cpu.has_more = true;
  body_.home_cpu.format = StateFormat::own();
  run_to_fault(SIGILL, save_and_restore_vector);
  EXPECT_EQ(take_as(kXsavec), CpuFault::kEmulated);
  EXPECT_EQ(finish(), 0);
}

TEST_F(CpuFaults, XsavecStoresNoMoreThanHomeHas) {
  if (!__builtin_cpu_supports("avx")) GTEST_SKIP() << "it needs AVX";
  body_.home_cpu.has_more = true;
  body_.home_cpu.format = {StateFormat::kHeaderEnd, {}};
  run_to_fault(SIGILL, save_and_restore_vector);
  const ForeignAddress behind(thread().registers()->rsp + 64 + StateFormat::kHeaderEnd);
  ASSERT_TRUE(body_.memory.write_record(behind, std::uint64_t{42}));
  EXPECT_EQ(take_as(kXsavec), CpuFault::kEmulated);
  EXPECT_EQ(*body_.memory.read_record<std::uint64_t>(behind), 42U);
}

TEST_F(CpuFaults, OnlyAnInstructionThatHomeMayHaveIsLeftToIt) {
  constexpr std::string_view kAdcx = "\x66\x0f\x38\xf6\xc0";
  run_to_fault(SIGILL, [] {
    asm volatile("ud2; nop; nop; nop");
    return 0;
  });
  EXPECT_EQ(take_as(kAdcx), CpuFault::kNone) << "the CPUs are equal";
  body_.home_cpu.has_more = true;
  EXPECT_EQ(take_as(kAdcx), CpuFault::kInstruction);
  EXPECT_EQ(take_as("\x0f\x0b"), CpuFault::kNone);
  info_.si_code = SI_TKILL;
  EXPECT_EQ(take_as(kAdcx), CpuFault::kNone);
}

TEST(ForcedSignals, AHandlerIsNotCountedOnWhileAnotherThreadMayResetIt) {
  Body body;
  body.threads.resize(2);
  body.threads.back().declared_mask = signal_bit(SIGSEGV);
  siginfo_t fault{};
  fault.si_signo = SIGSEGV, fault.si_code = SEGV_MAPERR;
  EXPECT_FALSE(may_lose_handler(body, body.leader(), fault));
  body.home_cpu.cpuid = CpuidTable::own();
  EXPECT_TRUE(may_lose_handler(body, body.leader(), fault));
  body.threads.back().blocked_by_handlers = signal_bit(SIGSEGV);
  EXPECT_FALSE(may_lose_handler(body, body.leader(), fault));
}

TEST(SignalFrames, OneInHomesFormatIsToldFromOurs) {
  Body body;
  body.memory = *ForeignMemory::of(getpid());
  body.home_cpu.format = {1088, {{2, 832, 256}}};
  struct _fpstate state {};
  ucontext_t frame{};
  frame.uc_mcontext.fpregs = reinterpret_cast<fpregset_t>(&state);
  for (const StateFormat& format : {StateFormat::own(), body.home_cpu.format}) {
    const _fpx_sw_bytes note{FP_XSTATE_MAGIC1, format.size + 4, format.features(), format.size, {}};
    std::memcpy(reinterpret_cast<char*>(&state + 1) - sizeof note, &note, sizeof note);
    EXPECT_EQ(is_frame_of_home(body, ForeignAddress(reinterpret_cast<std::uint64_t>(&frame))),
              format == body.home_cpu.format);
  }
}

}  // namespace
}  // namespace drover::cpu_faults_test
