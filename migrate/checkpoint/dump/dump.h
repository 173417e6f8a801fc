// Takes one checkpoint of a job whose processes are all at home.
#pragma once

#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/checkpoint/checkpointer.pb.h"

namespace drover::checkpoint {

/// For a process of root's, which becomes the job's user first (identity.h). `migrated` is told
/// when the job is frozen and when it runs again, which is long before the checkpoint is on disk.
/// After an error the job runs on, and its earlier checkpoints are as they were; kUnmovable means
/// that the job has something that no checkpoint can hold.
Result<Report> take_checkpoint(const Order& order, LocalSocket& migrated);

}  // namespace drover::checkpoint
