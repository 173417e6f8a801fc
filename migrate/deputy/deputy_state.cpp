// The states of a deputy, and which may follow which.
#include <string_view>

#include "migrate/deputy/deputy.h"

namespace drover {

void Deputy::change_state(State next) {
  if (next == state_) return;
  trace().transition("deputy", state_name(state_), state_name(next), may_change(state_, next));
  state_ = next;
}

bool Deputy::may_change(State from, State to) {
  const bool is_away = from >= State::kServe && from <= State::kAwaitAnswer;
  switch (to) {
    case State::kOutbound:
      break;
    case State::kServe:
      return from == State::kOutbound || (is_away && from != State::kTakeImage);
    case State::kPreCopyHome:
    case State::kPreCopyHop:
      return from == State::kServe;
    case State::kTakeImage:
      return from == State::kServe || from == State::kPreCopyHome;
    case State::kAwaitHop:
      return from == State::kPreCopyHop;
    case State::kAwaitAnswer:
    case State::kBodyLost:
      return is_away;
    case State::kHome:
    case State::kOver:
    case State::kLost:
      return is_away || from == State::kBodyLost;
  }
  return false;
}

std::string_view Deputy::state_name(State state) {
  switch (state) {
    case State::kOutbound:
      return "outbound";
    case State::kServe:
      return "serving";
    case State::kPreCopyHome:
      return "preparing to come home";
    case State::kPreCopyHop:
      return "preparing a hop";
    case State::kTakeImage:
      return "receiving";
    case State::kAwaitHop:
      return "awaiting the target";
    case State::kAwaitAnswer:
      return "undoing a move";
    case State::kBodyLost:
      return "remote process lost";
    case State::kHome:
      return "home";
    case State::kOver:
      return "ended";
    case State::kLost:
      break;
  }
  return "lost";
}

}  // namespace drover
