// Memory that stays home, because other processes there have it, too: semaphores, locks, counters.
//
// The body has nothing there (BodyBuilder): an instruction that touches it faults. The guest sends
// that instruction home with the thread's registers, P executes it in the memory itself, and the
// registers go back. So it is as atomic, and as ordered, as that of any process at home. Futexes in
// such memory are waited for and woken in P. What cannot be done so brings the process home.
#pragma once

#include <array>
#include <cstddef>

#include "common/process/tracing/traced_thread.h"
#include "common/wire.h"

namespace drover {

/// An instruction, and the state of the thread that executes it.
struct Instruction {
  static constexpr std::size_t kMostBytes = 15;
  std::array<std::byte, kMostBytes + 1> code{};
  Registers registers{};
  Bytes extended_state;  ///< in home's format

  void encode(WireWriter& writer) const;
  void decode(WireReader& reader);
};

/// Whether it comes to the same at another address and without the program's other memory: it has
/// exactly one operand in memory, which is not relative to rip, and it does not jump.
bool can_be_executed_elsewhere(const Instruction& instruction);

/// kAccess.
struct MemoryAccess {
  static constexpr std::size_t kMostRunBytes = 128;

  std::int32_t tid = 0;
  std::uint32_t signals_seen = 0;  ///< as with a call
  Instruction instruction;
  /// If not empty, the code of an AccessRun (access_run.h). Of `instruction` only
  /// the registers count then, and in those of kDone, rip is the offset at which it has stopped.
  Bytes run = {};

  /// Whether it leaves memory as it is.
  bool only_reads() const;
  Bytes encode() const;
  static Result<MemoryAccess> decode(ByteView data);
};

/// kAccessed.
struct MemoryAccessed {
  enum class End : std::uint8_t {
    kDone,    ///< the thread goes on with this state
    kNotYet,  ///< a signal comes first
    kHeld,    ///< not executed: the body is about to be stopped
    kGoHome,  ///< it cannot be executed
  };
  std::int32_t tid = 0;
  End end = End::kDone;
  Instruction instruction;

  Bytes encode() const;
  static Result<MemoryAccessed> decode(ByteView data);
};

}  // namespace drover
