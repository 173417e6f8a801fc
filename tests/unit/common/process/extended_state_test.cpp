#include "common/process/threads/extended_state.h"

#include <cstring>

#include "migrate/guest/code/saved_states.h"
#include "tests/unit/traced_child.h"

namespace drover::extended_state_test {
namespace {

// A test that cannot allocate these may as well die.
// NOLINTBEGIN(bugprone-throwing-static-initialization)
const StateFormat kWithoutXsave;
const StateFormat kAvx{832, {{2, 576, 256}}};
const StateFormat kAmdWithKeys{2440, {{2, 576, 256}, {9, 2432, 8}}};
const StateFormat kAmdAvx512{
    2440, {{2, 576, 256}, {5, 832, 64}, {6, 896, 512}, {7, 1408, 1024}, {9, 2432, 8}}};
const StateFormat kIntelAvx512{
    2696, {{2, 576, 256}, {5, 1088, 64}, {6, 1152, 512}, {7, 1664, 1024}, {9, 2688, 8}}};
const StateFormat kIntelWithMpx{2696,
                                {{2, 576, 256},
                                 {3, 960, 64},
                                 {4, 1024, 64},
                                 {5, 1088, 64},
                                 {6, 1152, 512},
                                 {7, 1664, 1024},
                                 {9, 2688, 8}}};
// NOLINTEND(bugprone-throwing-static-initialization)

/// Each component that is in use is full of its number.
Bytes state_in(const StateFormat& format, std::uint64_t in_use) {
  Bytes state(format.size);
  std::fill_n(state.begin(), StateFormat::kLegacySize, std::byte{1});
  if (format.has_header()) std::memcpy(&state[StateFormat::kLegacySize], &in_use, sizeof in_use);
  for (const auto& c : format.only(in_use).components)
    std::fill_n(state.begin() + c.offset, c.size, static_cast<std::byte>(c.number));
  return state;
}

constexpr std::uint64_t kKeyRights = 1 << 9;

Bytes with_default_rights(const StateFormat& format, std::uint64_t in_use) {
  constexpr std::uint64_t kRights = 0x5555'5554;
  Bytes state = state_in(format, in_use | kKeyRights);
  std::memcpy(&state[format.components.back().offset], &kRights, sizeof kRights);
  return state;
}

TEST(ExtendedState, OnlyDefaultRightsToKeysAreLeftAtHome) {
  EXPECT_TRUE(
      translate_state(with_default_rights(kAmdWithKeys, 7), kAmdWithKeys, kAvx, Toward::kNode));
  EXPECT_EQ(translate_state(state_in(kAmdWithKeys, ~0U), kAmdWithKeys, kAvx, Toward::kNode)
                .error()
                .message(),
            "it uses registers that the target's CPU does not have: protection keys");
}

TEST(ExtendedState, EachComponentGoesToItsPlaceOnTheOtherCpu) {
  const auto all = {kWithoutXsave, kAvx, kAmdWithKeys, kAmdAvx512, kIntelAvx512, kIntelWithMpx};
  for (const StateFormat& from : all) {
    EXPECT_EQ(*StateFormat::decode(from.encode()), from);
    for (const StateFormat& to : all) {
      const std::uint64_t both = from.features() & to.features();
      const bool gets_keys = (to.features() & ~both & kKeyRights) != 0;
      EXPECT_EQ(*translate_state(state_in(from, both), from, to, Toward::kNode),
                gets_keys ? with_default_rights(to, both) : state_in(to, both));
    }
  }
}

TEST(ExtendedState, RegistersThatWouldBeLostAreNamed) {
  Bytes state = state_in(kAmdAvx512, kAmdAvx512.features());
  EXPECT_EQ(translate_state(state, kAmdAvx512, kAvx, Toward::kHome).error().message(),
            "it uses registers that the home node's CPU does not have: avx512");
  std::fill(state.begin() + 832, state.begin() + 2432, std::byte{0});
  EXPECT_EQ(*translate_state(state, kAmdAvx512, kAvx, Toward::kHome),
            state_in(kAvx, kAvx.features()))
      << "empty ones are no loss, nor are rights to keys";
  EXPECT_FALSE(translate_state(state, kIntelAvx512, kAvx, Toward::kHome)) << "too short";
}

TEST(ExtendedState, ImpossibleFormatsAreRefused) {
  for (const StateFormat& format : std::vector<StateFormat>{{0, {}},
                                                            {520, {}},
                                                            {1 << 20, {}},
                                                            {832, {{2, 576, 257}}},
                                                            {832, {{2, 512, 8}}},
                                                            {832, {{2, 576, ~0U}}},
                                                            {832, {{64, 576, 8}}},
                                                            {832, {{2, 576, 8}, {2, 584, 8}}}}) {
    EXPECT_FALSE(StateFormat::decode(format.encode()));
  }
}

TEST(ExtendedState, ThePaddingOfMpxIsNoRegister) {
  Bytes state = state_in(kIntelWithMpx, 0b10011);
  std::fill_n(&state[1024], 16, std::byte{0});
  EXPECT_TRUE(translate_state(state, kIntelWithMpx, kAvx, Toward::kNode));
}

TEST(ExtendedState, WhatTheLibrarySavesHasToFitIntoTheRoomOfHome) {
  EXPECT_TRUE(check_room_for_state(kWithoutXsave, false, kIntelWithMpx));
  EXPECT_TRUE(check_room_for_state(kAvx, false, kAmdWithKeys));
  EXPECT_TRUE(check_room_for_state(kAvx, true, kIntelWithMpx));
  EXPECT_TRUE(check_room_for_state(kAmdAvx512, true, kIntelAvx512));
  EXPECT_TRUE(check_room_for_state(kAmdAvx512, true, kIntelWithMpx.only(0x1f)));
  EXPECT_FALSE(check_room_for_state(kAmdAvx512, false, kIntelAvx512));
  EXPECT_FALSE(check_room_for_state(kIntelAvx512, true, kIntelWithMpx));
  EXPECT_EQ(check_room_for_state(kAvx, false, kAmdAvx512).error().message(),
            "has CPU registers for which programs on the home node reserve no space: avx512");
}

void stop_asleep(TracedChild& child) {
  child.await_sleep();
  child.seize();
  child.interrupt();
}

Status translate_stack(TracedChild& child, const StateFormat& from, const StateFormat& to,
                       Toward toward = Toward::kHome) {
  DROVER_TRY(const Registers registers, child.thread().registers());
  DROVER_TRY(Injection injection, child.returning());
  DROVER_CHECK(translate_saved_states(injection, child.memory(), ForeignAddress(registers.rsp),
                                      from, to, toward));
  return injection.end();
}

TEST(ExtendedState, OurFormatIsTheKernels) {
  TracedChild child(pause);
  stop_asleep(child);
  EXPECT_EQ(child.thread().extended_state()->size(), StateFormat::own().size);
}

/// Waits for SIGTERM in a handler on a stack of its own, which has interrupted another handler, and
/// that the use of a vector register. 0 if the register is as it was afterwards.
int wait_in_two_handlers() {
  static char own_stack[1 << 16];
  const stack_t stack{own_stack, 0, sizeof own_stack};
  sigaltstack(&stack, nullptr);
  struct sigaction inner {};
  inner.sa_handler = [](int) { pause(); };
  inner.sa_flags = SA_ONSTACK;
  sigaction(SIGUSR2, &inner, nullptr);
  signal(SIGUSR1, [](int) { raise(SIGUSR2); });
  signal(SIGTERM, [](int) {});
  const std::array<std::uint64_t, 4> before{1, 2, 3, 4};
  std::array<std::uint64_t, 4> after{};
  long call = SYS_kill;
  asm volatile("vmovdqu %2,%%ymm7; syscall; vmovdqu %%ymm7,%0"
               : "=m"(after), "+a"(call)
               : "m"(before), "D"(getpid()), "S"(SIGUSR1)
               : "rcx", "r11", "xmm7", "memory");
  return after == before ? 0 : 1;
}

TEST(SavedStates, FramesOfSignalsAreTranslatedThereAndBack) {
  if (kPutsHandlersOff || !__builtin_cpu_supports("avx")) GTEST_SKIP() << "it needs AVX";
  constexpr std::uint32_t kFurther = 16384;
  StateFormat other = StateFormat::own();
  other.size += kFurther;
  for (auto& component : other.components) component.offset += kFurther;
  for (const bool back : {true, false}) {
    TracedChild child(wait_in_two_handlers);
    stop_asleep(child);
    ASSERT_TRUE(translate_stack(child, StateFormat::own(), other));
    ASSERT_TRUE(!back || translate_stack(child, other, StateFormat::own()));
    kill(child.pid(), SIGTERM);
    child.detach();
    EXPECT_EQ(child.end() == 0, back) << "this kernel loads only its own format";
  }
}

/// Sleeps with what looks like the frame of a signal on a CPU with AVX-512. AddressSanitizer would
/// keep that off the stack.
[[gnu::no_sanitize_address]] int sleep_on_frame(std::uint64_t in_use) {
  alignas(64) static std::byte state[4096];
  std::ranges::copy(state_in(kAmdAvx512, in_use), state);
  const std::uint32_t size = kAmdAvx512.size, end = FP_XSTATE_MAGIC2;
  const _fpx_sw_bytes note{FP_XSTATE_MAGIC1, size + 4, kAmdAvx512.features(), size, {}};
  std::memcpy(state + StateFormat::kLegacySize - sizeof note, &note, sizeof note);
  std::memcpy(state + size, &end, sizeof end);
  volatile std::uint64_t frame[NGREG + 1] = {};
  frame[REG_CSGSFS] = 0x33;
  frame[NGREG] = reinterpret_cast<std::uint64_t>(state);
  pause();
  return static_cast<int>(frame[0]);
}

TEST(SavedStates, WideRegistersThatAHandlerHasInterruptedAreNotDropped) {
  for (const StateFormat& narrow : {kAvx, kWithoutXsave}) {
    for (const StateFormat& used : {kAvx, kAmdAvx512}) {
      TracedChild child([&] { return sleep_on_frame(used.features()); });
      stop_asleep(child);
      EXPECT_EQ(translate_stack(child, kAmdAvx512, narrow).ok(), used == kAvx);
    }
  }
}

TEST(SavedStates, NoRegistersAtAllAreDroppedOnTheWayOut) {
  TracedChild child([] { return sleep_on_frame(kAvx.features()); });
  stop_asleep(child);
  EXPECT_FALSE(translate_stack(child, kAmdAvx512, kWithoutXsave, Toward::kNode));
  EXPECT_TRUE(translate_stack(child, kAmdAvx512, kAvx, Toward::kNode));
}

TEST(SavedStates, ACompactedOneNamesOnlyWhatTheOtherCpuKnows) {
  constexpr std::uint64_t kCompacted = std::uint64_t{1} << 63;
  TracedChild child([] [[gnu::no_sanitize_address]] () {
    alignas(64) volatile std::uint64_t header[8] = {0x6, kCompacted | 0xee};
    alignas(64) volatile std::uint64_t would_shift[8] = {0xe6, kCompacted | 0xee};
    alignas(64) volatile std::uint64_t data[8] = {0x6, kCompacted | 0xee, 1};
    signal(SIGTERM, [](int) {});
    pause();
    const bool are_kept = data[1] == (kCompacted | 0xee) && would_shift[1] == data[1];
    return header[1] == (kCompacted | 0xe6) && are_kept ? 0 : 1;
  });
  stop_asleep(child);
  ASSERT_TRUE(translate_stack(child, kIntelWithMpx, kAmdAvx512, Toward::kNode));
  kill(child.pid(), SIGTERM);
  child.detach();
  EXPECT_EQ(child.end(), 0);
}

}  // namespace
}  // namespace drover::extended_state_test
