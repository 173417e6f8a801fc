// Makes a body's readings of clocks and of its CPU's number, which the vDSO answers without the
// kernel, calls that its supervisor sees.
//
// The first instruction of each such function becomes a jump to a stub in the unused end of the
// vDSO (returning_call.h). The stub makes a call with a number that no kernel has, which the filter
// holds. The vDSO does not travel, so no thread may be in a stub when a signal handler begins or
// its state is taken.
#pragma once

#include <linux/seccomp.h>

#include <array>
#include <chrono>
#include <string_view>

#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"

namespace drover {

class VdsoHooks {
 public:
  static constexpr std::array<std::string_view, 4> kFunctions{
      "__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time", "__vdso_getcpu"};
  static constexpr std::size_t kClocks = 3;  ///< the first of those
  static constexpr std::size_t kJumpBytes = 5;
  static constexpr std::size_t kStubBytes = 8;
  /// A reading takes some microseconds instead of 20 ns: of a CPU's time, about 1 % at this rate.
  static constexpr int kMostReadingsPerSecond = 2000;
  static constexpr int kMostReadingsAtOnce = 5000;

  struct Places {
    std::array<ForeignAddress, kFunctions.size()> functions;
    ForeignAddress stubs;
  };

  /// No thread runs, nor is one within the first bytes of a function.
  Status set_clocks(const ForeignMemory& memory, const Places& places);
  /// Likewise, and for good.
  Status set_getcpu(const ForeignMemory& memory, const Places& places) {
    return set(memory, places, kClocks);
  }
  /// No thread runs. The stubs stay.
  Status remove_clocks(const ForeignMemory& memory);
  bool has_clocks() const { return has_clocks_; }

  /// Counts a reading: false if they come too fast.
  bool admit_reading();
  /// So few were made lately that it is worth setting them again.
  bool has_rested() const { return Clock::now() >= paid_until_; }

  /// The number of the call that a stub stands for; nothing if this is no stub's.
  std::optional<int> call_of(const seccomp_data& call) const;
  /// The same for a thread that is stopped at the beginning of a call: it makes that one instead.
  Status make_real_call(const TracedThread& thread, Registers& registers) const;

  bool is_in_stub(const Registers& registers) const { return stub_at(registers.rip).has_value(); }
  /// Takes a stopped thread out of a stub: to its caller, or back to the function's beginning.
  /// Whether it stands at such a beginning, from where it can go on with any vDSO.
  Result<bool> lead_out(const TracedThread& thread, const ForeignMemory& memory) const;

 private:
  using Clock = std::chrono::steady_clock;

  Status set(const ForeignMemory& memory, const Places& places, std::size_t index);
  std::optional<std::size_t> stub_at(std::uint64_t address) const;

  std::optional<Places> places_;
  std::array<std::array<std::byte, kJumpBytes>, kFunctions.size()> replaced_{};
  bool has_clocks_ = false;
  Clock::time_point paid_until_;  // the readings so far, at the highest rate
};

}  // namespace drover
