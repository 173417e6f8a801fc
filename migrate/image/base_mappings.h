// Siblings on a node share their base by private mappings of one memory file. To the program, and
// to whoever takes its image, that is memory without a file, in which every page is its own.
//
// A page there that the body has not written is still the file's: the calls that would turn a
// written one back, or move the mapping, bring the process home (local_addresses.h).
#pragma once

#include <string_view>
#include <vector>

#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"

namespace drover {

inline constexpr std::string_view kNameOfBase = "drover-base";

/// The areas of a body, with those mappings as anonymous ones that have `of_base` set.
std::vector<MemoryArea> with_base_as_anonymous(std::vector<MemoryArea> areas);
PageSet ranges_of_base(const std::vector<MemoryArea>& areas);

/// Corrects what a WriteTracker has said of `base`, which the page map shows only as far as it has
/// been touched, and as written where it has first been read.
Status correct_for_base(const PageSet& base, const PageMap& pages, PageStates& states);

}  // namespace drover
