#include "migrate/guest/states/guest_phase.h"

#include <string_view>

namespace drover {
namespace {

bool may_change_phase(GuestPhase::Value from, GuestPhase::Value to) {
  switch (to) {
    case GuestPhase::kStarting:
      return false;
    case GuestPhase::kTakingImage:
      return from == GuestPhase::kStarting;
    case GuestPhase::kReplaying:
      return from == GuestPhase::kTakingImage;
    case GuestPhase::kAwaitingCommit:
      return from == GuestPhase::kTakingImage || from == GuestPhase::kReplaying;
    case GuestPhase::kServing:
      return from == GuestPhase::kAwaitingCommit || from == GuestPhase::kPreparing ||
             from == GuestPhase::kLeaving;
    case GuestPhase::kPreparing:
      return from == GuestPhase::kServing;
    case GuestPhase::kLeaving:
      return from == GuestPhase::kServing || from == GuestPhase::kPreparing;
    case GuestPhase::kDiscarded:
      return from == GuestPhase::kReplaying ||
             (from >= GuestPhase::kServing && from <= GuestPhase::kLeaving);
    case GuestPhase::kEnded:
      break;
  }
  return true;  // it may fail at any time
}

std::string_view phase_name(GuestPhase::Value phase) {
  switch (phase) {
    case GuestPhase::kStarting:
      return "starting";
    case GuestPhase::kTakingImage:
      return "receiving";
    case GuestPhase::kReplaying:
      return "replaying";
    case GuestPhase::kAwaitingCommit:
      return "awaiting commit";
    case GuestPhase::kServing:
      return "serving";
    case GuestPhase::kPreparing:
      return "preparing to leave";
    case GuestPhase::kLeaving:
      return "leaving";
    case GuestPhase::kDiscarded:
      return "discarded";
    case GuestPhase::kEnded:
      break;
  }
  return "ended";
}

}  // namespace

void GuestPhase::change(Value next, const MoveTrace& trace) {
  if (next == value_) return;
  trace.transition("guest", phase_name(value_), phase_name(next), may_change_phase(value_, next));
  value_ = next;
}

}  // namespace drover
