// A thread's extended state: its floating point and vector registers, and what else XSAVE saves.
//
// Which components there are, and where each stands, is a CPU's own (CPUID leaf 0xD; Intel's
// manual, volume 1, chapter 13). ptrace(2) takes the state only in the format of its own CPU.
// Between nodes it travels in that of the process's home: guests translate it, component by
// component.
#pragma once

#include <cstdint>
#include <vector>

#include "common/result.h"
#include "common/wire.h"

namespace drover {

struct StateFormat {
  /// x87 and SSE, components 0 and 1, which are the same everywhere. Without XSAVE that is all.
  static constexpr std::uint32_t kLegacySize = 512;
  /// Behind them a header says which components are in use.
  static constexpr std::uint32_t kHeaderEnd = kLegacySize + 64;
  /// More than any CPU's; with AMX it is 11 KB.
  static constexpr std::uint32_t kMostSize = 64 << 10;
  /// As in features().
  static constexpr std::uint64_t kMpxRegisters = 3 << 3;

  struct Component {
    std::uint32_t number = 0;
    std::uint32_t offset = 0;
    std::uint32_t size = 0;

    std::uint64_t bit() const { return std::uint64_t{1} << number; }
    bool operator==(const Component&) const = default;
  };

  std::uint32_t size = kLegacySize;
  std::vector<Component> components;  ///< from 2 on, by number

  /// This machine's.
  static const StateFormat& own();

  bool has_header() const { return size >= kHeaderEnd; }
  /// A bit for each component, as in XCR0.
  std::uint64_t features() const;
  /// The same with only these features, and no longer than they need.
  StateFormat only(std::uint64_t wanted) const;
  bool operator==(const StateFormat&) const = default;

  Bytes encode() const;
  static Result<StateFormat> decode(ByteView data);
};

enum class Toward : bool { kHome, kNode };

/// The same state in another format. Refuses one that is not of the format `from`, or holds
/// something in registers for which `to` has no place. Rights to protection keys are the kernel's
/// default where there were none, and may be dropped if they are that, or toward a home without.
Result<Bytes> translate_state(ByteView state, const StateFormat& from, const StateFormat& to,
                              Toward toward);

/// Whether programs that were started at `home` can run `here`, on a CPU that may have more
/// registers. That can be too much: when the GNU C library looks up a function it saves all vector
/// registers that there are, in room that it has measured at the start (STATE_SAVE_MASK in its
/// sysdeps/x86/sysdep.h). Where `home_compacts`, it does so by XSAVEC, which writes nothing of
/// components that are not in use.
Status check_room_for_state(const StateFormat& home, bool home_compacts, const StateFormat& here);

/// The name of vector registers that there are `here` and not at `home`; empty if there are none.
/// A program that asks the CPU only here may begin to use them, and cannot go home then. None uses
/// those of MPX.
std::string wider_registers(const StateFormat& home, const StateFormat& here);

}  // namespace drover
