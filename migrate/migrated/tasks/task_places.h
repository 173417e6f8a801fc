// Places for this node's tasks on other nodes. One serves all tasks of a user there.
#pragma once

#include <chrono>
#include <functional>

#include "migrate/migrated/moves/place_handshake.h"
#include "migrate/tasks/control.pb.h"

namespace drover {

/// A task's files get the times of its node's clock, and make(1) compares them with home's.
inline constexpr std::chrono::milliseconds kMostTaskClockSkew{50};

/// Calls `done` once, maybe at once, with the channel to a new task-host. `context` and `handshake`
/// outlive that.
void request_task_place(const NodeContext& context, PlaceHandshake& handshake,
                        const tasks::control::WantChannel& wanted,
                        const std::function<void(Result<PlaceChannel>)>& done);

}  // namespace drover
