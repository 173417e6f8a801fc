// What a thread of a body is doing, as its supervisor knows it.
#pragma once

#include <cstdint>

namespace drover {

class RunState {
 public:
  enum Value : std::uint8_t {
    kRunning,
    kFreezing,       ///< it is to freeze where it stops next
    kFrozen,         ///< stopped where its state can be taken
    kGroupStopped,   ///< the same, but where nobody else could take over from it
    kInCall,         ///< home executes its call; it waits in the kernel
    kInCallStopped,  ///< the same, but it waits in a stop
    kInMaskChange,   ///< in a call that unblocks signals, until home has told those that it had
    kInAccess,       ///< stopped before an instruction that home executes
    kExiting,        ///< the thread alone is ending, and home knows
    kExitingGroup,   ///< the program is, and home knows
  };

  /// Every change of the state is made here.
  void enter(Value next) { value_ = next; }
  /// The thread has ended. The state stays what it was: a thread may be killed at any time.
  void mark_gone() { gone_ = true; }

  bool is(Value value) const { return value_ == value; }
  bool frozen() const { return is(kFrozen) || is(kGroupStopped); }
  /// It is in a forwarded call.
  bool in_call() const { return is(kInCall) || is(kInCallStopped); }
  /// It is in a call, a change of its mask or an access to memory that home has a part in.
  bool depends_on_home() const { return in_call() || is(kInMaskChange) || is(kInAccess); }
  /// Its call has begun not long ago: it waits for the answer in the kernel.
  bool waits_in_kernel() const { return is(kInCall) && !gone_; }
  /// Signals from home are not sent to it now, but kept until it goes on.
  bool keeps_signals() const { return in_call() || is(kInMaskChange) || frozen(); }

  bool gone() const { return gone_; }
  /// It is gone, and so is the body; home has been told how.
  bool died() const { return gone_ && !leaving(); }
  /// It is ending, alone: home knows.
  bool leaving() const { return is(kExiting); }
  /// The program is ending by its call: home knows, and nothing is left to be moved.
  bool exiting() const { return is(kExitingGroup); }

 private:
  Value value_ = kFrozen;
  bool gone_ = false;
};

}  // namespace drover
