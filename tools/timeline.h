// A job's timeline for Perfetto, in the JSON of Chrome's Trace Event Format. Perfetto says what it
// reads of that in docs/getting-started/other-formats.md of https://github.com/google/perfetto.
//
// The job is the trace's process, and each of its processes a thread. That has a slice for each
// stay, named after the node, and between them one for each move, as long as the process stood
// still. A task is a slice, too. A move that failed is an instant. A counter for each node says how
// many processes were there.
#pragma once

#include <cstdint>
#include <span>

#include "common/local/local.pb.h"
#include "tools/table.h"

namespace drover {

/// `moves` may be of other jobs, too, and in any order. What still runs is drawn until `now_us`, by
/// the wall clock. Times in the trace are microseconds since the first process began.
Json timeline_of(const local::ProcessList& job, std::span<const local::Move> moves,
                 std::int64_t now_us);

}  // namespace drover
