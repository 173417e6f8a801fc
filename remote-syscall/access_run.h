// Several accesses to memory that stays home (memory_access.h) in one round trip.
//
// They seldom come alone: sem_post(3) reads two words, tests one, and exchanges it. A run is the
// instruction that has faulted and those that follow it, up to the last that touches such memory,
// as long as they touch nothing else but general registers. P executes them as they are, so
// atomicity and order are those of home's CPU. Conditional jumps are made to lead to traps behind
// the run: it has no loop, and where it stops tells where the thread goes on.
#pragma once

#include <bitset>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/foreign_address.h"
#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Of general registers, by their numbers in an instruction.
using RegisterSet = std::bitset<16>;

class AccessRun {
 public:
  /// The run of a thread with these registers, whose code is in `memory`. Nothing if its next
  /// instruction is none that a run may have, or does not touch `at_home`.
  static std::optional<AccessRun> at(const Registers& registers, MemoryReader& memory,
                                     const std::vector<ForeignRange>& at_home);

  /// At most MemoryAccess::kMostRunBytes, for any address.
  const Bytes& code() const { return code_; }
  /// Where the program goes on if the code has stopped at this offset; nothing if it cannot have.
  std::optional<ForeignAddress> goes_on_at(std::uint64_t offset) const;
  /// The registers that it goes on with, if the code has stopped with `stopped`. Those that it has
  /// not written stay as `before`: in a replay, `stopped` has the lost body's.
  std::optional<Registers> goes_on_with(const Registers& before, Registers stopped) const;

 private:
  struct Origin {
    ForeignAddress address;
    RegisterSet changed;  // on the way there
  };

  void add_exit(const Origin& to);

  Bytes code_;
  std::map<std::uint64_t, Origin> origins_;  // by offset
};

/// An instruction of a run that is simple enough to be executed without P.
struct WordAccess {
  enum Kind : std::uint8_t { kLoad, kCompareExchange, kExchangeAdd };
  using Register = decltype(&Registers::rax);

  /// The one that `code` begins with, which is a run's or the rest of that.
  static std::optional<WordAccess> at(ByteView code);
  /// Executes a run's code from the offset `registers.rip` up to its next access, and gives that if
  /// it is a kCompareExchange. Otherwise, or if a jump is taken on the way, `registers` stay as
  /// they are. Flags are not set, so the caller has to execute the exchange or discard `registers`.
  static std::optional<WordAccess> go_to_exchange(ByteView run, Registers& registers);
  /// Sets the flags of a kCompareExchange that has succeeded.
  static void set_exchanged(Registers& registers);
  bool is_of_first_word() const { return displacement == 0 && size == sizeof(std::uint64_t); }

  Kind kind;
  Register operand;
  Register base;  ///< it touches `size` bytes at this plus `displacement`
  std::int64_t displacement;
  std::uint64_t size;
  std::size_t length;  ///< of its code
  bool is_last;        ///< of a run without branches
};

/// `registers`, with 0 in the general ones on which the code of a run does not depend.
Registers inputs_of_run(ByteView code, Registers registers);

}  // namespace drover
