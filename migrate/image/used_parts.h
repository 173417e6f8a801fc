// Where in terabytes of reserved addresses a process has its few pages.
//
// Before Linux 6.7 the page map has to be read for every page that is reserved: a second for a
// terabyte. But smaps tells what a mapping holds at the cost of what it holds. So large areas with
// little in them are cut into mappings of their own for a moment, by advice that only concerns
// reading ahead (madvise(2), MADV_RANDOM), and those that hold something are cut again.
#pragma once

#include <functional>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/page_map.h"
#include "migrate/image/image.h"

namespace drover {

/// The areas of a stopped process, without stretches that hold nothing and would take `pages` long
/// to read. `borrow` gives one of its threads, if that is needed.
Result<std::vector<Area>> used_parts(pid_t pid, const PageMap& pages,
                                     const std::vector<Area>& areas,
                                     const std::function<Result<Injection>()>& borrow);

}  // namespace drover
