// Guard regions (madvise(2), MADV_GUARD_INSTALL): pages that fault, without being mappings of their
// own. New C libraries end the stacks of threads so. Only the page map tells of them, from Linux
// 6.16 on: a process that has some goes to no older kernel, which could not give them back.
#pragma once

#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "migrate/image/image.h"

namespace drover {

/// Adds those of a stopped process with these `areas`, from smaps, to its layout. Refuses any in
/// files or in shared memory, whose contents could not be read there.
Status note_guards(const PageMap& pages, const std::vector<MemoryArea>& areas, Layout& layout);

/// Gives a process these. What it had in their places is gone.
Status install_guards(Injection& injection, const PageMap& pages,
                      const std::vector<ForeignRange>& guards);

/// Takes all from a process: they outlast the dropping of its memory. `but` has none.
Status remove_guards(Injection& injection, const PageMap& pages, const PageSet& but);

}  // namespace drover
