// A part of the supervisor that answers some of a body's calls on the node, without a round trip
// (docs/internals/protocol.md, "Calls without a round trip").
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "common/net/frame.h"
#include "common/result.h"
#include "remote-syscall/guest/body/held_call.h"
#include "remote-syscall/memory_access.h"

namespace drover {

class Shortcut {
 public:
  using Clock = std::chrono::steady_clock;

  virtual ~Shortcut() = default;

  /// Executes the call, with all that it writes into the body. If it gives nothing, nothing has
  /// happened that the program can see.
  virtual Result<ShortAnswer> answer(const HeldCall& call) = 0;
  /// No shortcut has answered the call. Gives the bits of CallMode (ahead/messages.h) with which it
  /// is to be sent home, if the part has use for them.
  virtual Result<std::uint8_t> ask_ahead(const HeldCall& /*call*/) { return 0; }
  /// No shortcut has answered the call: it is about to be sent home.
  virtual Status before_forwarding(const HeldCall& /*call*/) { return {}; }
  /// Executes the front of an access to memory that stays home, and gives the registers as in a
  /// kAccessed. If it gives nothing, the access is sent home.
  virtual Result<std::optional<Registers>> execute(const MemoryAccess& /*access*/) {
    return std::optional<Registers>();
  }
  /// Sends home what it has held back. Does not wait for home.
  virtual Status flush() { return {}; }
  /// Home is about to be told a signal mask or action, by which P may be killed. Sends what only a
  /// living P can do.
  virtual Status before_signal_change() { return {}; }
  /// The process is about to learn something that may tell of others.
  virtual Status on_news() { return {}; }
  /// The body stands still, to be moved. `flush` follows.
  virtual Status on_freeze() { return on_news(); }
  /// A write that others can see has been answered on the node. The inode is 0 for a pipe.
  virtual Status on_own_write(std::uint64_t /*inode*/) { return {}; }
  /// Takes a frame of home's: whether it is one of this part's.
  virtual Result<bool> on_frame(const Frame& /*frame*/) { return false; }
  /// When `on_due` is to be called.
  virtual std::optional<Clock::time_point> due() const { return std::nullopt; }
  virtual Status on_due() { return {}; }
};

}  // namespace drover
