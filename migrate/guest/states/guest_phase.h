// The phases of a guest, and which may follow which.
#pragma once

#include <cstdint>

#include "migrate/move_trace.h"

namespace drover {

class GuestPhase {
 public:
  enum Value : std::uint8_t {
    kStarting,  ///< waits for its order, and for home's hello
    kTakingImage,
    kReplaying,
    kAwaitingCommit,
    kServing,
    kPreparing,  ///< serves, and sends what it can of the image
    kLeaving,    ///< was told to leave, and has not heard what became of its image
    kDiscarded,  ///< home has no more use for the body
    kEnded,      ///< nothing is left of the body
  };

  bool is(Value value) const { return value_ == value; }
  /// The only function that changes the phase.
  void change(Value next, const MoveTrace& trace);

 private:
  Value value_ = kStarting;
};

}  // namespace drover
