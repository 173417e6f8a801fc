// The commit of a move to a node, from home or from another node (docs/protocol.md): the one place
// where a body is told to run.
#pragma once

#include <cstdint>
#include <functional>

#include "common/net/secure_channel.h"
#include "common/result.h"
#include "migrate/move_trace.h"
#include "remote-syscall/body_messages.h"

namespace drover {

struct CommitOrder {
  enum class Move : std::uint8_t { kOutbound, kHop };
  Move move = Move::kOutbound;
  Commit lease;
  bool stopped = false;  ///< by a signal: the body is to stand still until it is continued
};

/// Tells the guest behind `channel`, which has said kReady, to let its body run, and waits until it
/// does. After an error the body does not run and never will, so the process may go on where it
/// was. To be sure of that may take a lease, during which `meanwhile` is called as by end_body().
/// `confirm` is the last thing that can fail, when the body runs but has had no effect.
Status commit_body(SecureChannel& channel, const CommitOrder& order, const MoveTrace& trace,
                   const std::function<void()>& meanwhile,
                   const std::function<Status()>& confirm = {});

}  // namespace drover
