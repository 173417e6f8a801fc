#include "remote-syscall/guest/vdso_hooks.h"

#include <sys/syscall.h>

#include <algorithm>

namespace drover {
namespace {

constexpr std::array kHookedCalls{SYS_clock_gettime, SYS_gettimeofday, SYS_time, SYS_getcpu};
/// Below the bit of x32.
constexpr std::int32_t kStubCall = 0x3d00'0000;

// Intel's manual, volume 2.
constexpr std::uint8_t kOpMoveToEax = 0xb8, kOpReturn = 0xc3, kOpJump = 0xe9;
constexpr std::uint16_t kOpSyscall = 0x050f;

}  // namespace

Status VdsoHooks::set_clocks(const ForeignMemory& memory, const Places& places) {
  for (std::size_t i = 0; i < kClocks; ++i) DROVER_CHECK(set(memory, places, i));
  has_clocks_ = true;
  return {};
}

Status VdsoHooks::set(const ForeignMemory& memory, const Places& places, std::size_t index) {
  const ForeignAddress function = places.functions.at(index);
  const ForeignAddress stub_place = places.stubs + index * kStubBytes;
  WireWriter stub, jump;
  stub.number(kOpMoveToEax);
  stub.number(kStubCall);
  stub.number(kOpSyscall);
  stub.number(kOpReturn);
  jump.number(kOpJump);
  jump.number(static_cast<std::int32_t>(stub_place - (function + kJumpBytes)));
  DROVER_CHECK(memory.read(function, replaced_.at(index)));
  DROVER_CHECK(memory.write(stub_place, stub.data()));
  places_ = places;
  return memory.write(function, jump.data());
}

Status VdsoHooks::remove_clocks(const ForeignMemory& memory) {
  if (!std::exchange(has_clocks_, false)) return {};
  // A program that has read them so fast is likely to do so again.
  constexpr std::chrono::seconds kRest{10};
  paid_until_ = Clock::now() + kRest;
  for (std::size_t i = 0; i < kClocks; ++i)
    DROVER_CHECK(memory.write(places_->functions.at(i), replaced_.at(i)));
  return {};
}

bool VdsoHooks::admit_reading() {
  constexpr auto kEach = std::chrono::microseconds(std::micro::den / kMostReadingsPerSecond);
  const auto now = Clock::now();
  paid_until_ = std::max(paid_until_, now) + kEach;
  return paid_until_ - now <= kMostReadingsAtOnce * kEach;
}

std::optional<int> VdsoHooks::call_of(const seccomp_data& call) const {
  const auto stub = call.nr == kStubCall ? stub_at(call.instruction_pointer) : std::nullopt;
  return stub ? std::optional(kHookedCalls.at(*stub)) : std::nullopt;
}

Status VdsoHooks::make_real_call(const TracedThread& thread, Registers& registers) const {
  const auto stub = stub_at(registers.rip);
  if (!stub) return {};
  registers.orig_rax = static_cast<std::uint64_t>(kHookedCalls.at(*stub));
  return thread.set_registers(registers);
}

// A stub changes no register that holds an argument of these functions.
Result<bool> VdsoHooks::lead_out(const TracedThread& thread, const ForeignMemory& memory) const {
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

std::optional<std::size_t> VdsoHooks::stub_at(std::uint64_t address) const {
  if (!places_) return std::nullopt;
  const std::uint64_t index = (address - places_->stubs.value()) / kStubBytes;
  return index < kFunctions.size() ? std::optional(index) : std::nullopt;
}

}  // namespace drover
