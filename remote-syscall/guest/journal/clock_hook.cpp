#include "remote-syscall/guest/journal/clock_hook.h"

#include <sys/syscall.h>

#include <algorithm>

namespace drover {
namespace {

constexpr std::array<int, 3> kHookedCalls{SYS_clock_gettime, SYS_gettimeofday, SYS_time};
/// Below the bit of x32.
constexpr std::int32_t kStubCall = 0x3d00'0000;

// Intel's manual, volume 2.
constexpr std::uint8_t kOpMoveToEax = 0xb8, kOpReturn = 0xc3, kOpJump = 0xe9;
constexpr std::uint16_t kOpSyscall = 0x050f;

}  // namespace

Status ClockHook::set(const ForeignMemory& memory, const Places& places) {
  WireWriter stubs;
  for (std::size_t i = 0; i < kFunctions.size(); ++i) {
    stubs.number(kOpMoveToEax);
    stubs.number(kStubCall);
    stubs.number(kOpSyscall);
    stubs.number(kOpReturn);
    DROVER_CHECK(memory.read(places.functions.at(i), replaced_.at(i)));
  }
  DROVER_CHECK(memory.write(places.stubs, stubs.data()));
  places_ = places;
  is_set_ = true;
  for (std::size_t i = 0; i < kFunctions.size(); ++i) {
    const ForeignAddress function = places.functions.at(i);
    WireWriter jump;
    jump.number(kOpJump);
    jump.number(
        static_cast<std::int32_t>((places.stubs + i * kStubBytes) - (function + kJumpBytes)));
    DROVER_CHECK(memory.write(function, jump.data()));
  }
  return {};
}

Status ClockHook::remove(const ForeignMemory& memory) {
  if (!std::exchange(is_set_, false)) return {};
  // A program that has read them so fast is likely to do so again.
  constexpr std::chrono::seconds kRest{10};
  paid_until_ = Clock::now() + kRest;
  for (std::size_t i = 0; i < kFunctions.size(); ++i)
    DROVER_CHECK(memory.write(places_->functions.at(i), replaced_.at(i)));
  return {};
}

bool ClockHook::admit_reading() {
  constexpr auto kEach = std::chrono::microseconds(std::micro::den / kMostReadingsPerSecond);
  const auto now = Clock::now();
  paid_until_ = std::max(paid_until_, now) + kEach;
  return paid_until_ - now <= kMostReadingsAtOnce * kEach;
}

std::optional<int> ClockHook::call_of(const seccomp_data& call) const {
  const auto stub = call.nr == kStubCall ? stub_at(call.instruction_pointer) : std::nullopt;
  return stub ? std::optional(kHookedCalls.at(*stub)) : std::nullopt;
}

Status ClockHook::make_real_call(const TracedThread& thread, Registers& registers) const {
  const auto stub = stub_at(registers.rip);
  if (!stub) return {};
  registers.orig_rax = static_cast<std::uint64_t>(kHookedCalls.at(*stub));
  return thread.set_registers(registers);
}

// A stub changes no register that holds an argument of these functions.
Result<bool> ClockHook::lead_out(const TracedThread& thread, const ForeignMemory& memory) const {
  if (!places_) return false;
  DROVER_TRY(Registers r, thread.registers());
  const auto stub = stub_at(r.rip);
  if (!stub) return std::ranges::count(places_->functions, ForeignAddress(r.rip)) > 0;
  const bool has_result = (ForeignAddress(r.rip) - places_->stubs) % kStubBytes == kStubBytes - 1 &&
                          !is_restart(static_cast<std::int64_t>(r.rax));
  if (has_result) {
    DROVER_TRY(r.rip, memory.read_record<std::uint64_t>(ForeignAddress(r.rsp)));
    r.rsp += sizeof r.rip;
  } else {
    r.rip = places_->functions.at(*stub).value();
    r.rax = 0;
  }
  r.orig_rax = static_cast<std::uint64_t>(-1);
  DROVER_CHECK(thread.set_registers(r));
  return !has_result;
}

std::optional<std::size_t> ClockHook::stub_at(std::uint64_t address) const {
  if (!places_) return std::nullopt;
  const std::uint64_t index = (address - places_->stubs.value()) / kStubBytes;
  return index < kFunctions.size() ? std::optional(index) : std::nullopt;
}

}  // namespace drover
