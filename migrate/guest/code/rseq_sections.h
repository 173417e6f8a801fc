// Whether a program's code may have critical sections of rseq(2). The kernel aborts one only to an
// address that has the thread's signature in front of it (its kernel/rseq.c), so code without those
// four bytes has none.
#pragma once

#include <vector>

#include "migrate/guest/code/mapped_code.h"
#include "migrate/guest/contents/hosted_contents.h"
#include "migrate/image/image.h"

namespace drover {

/// Of as much of the mapping as the file has. `cache` may be null.
bool may_have_rseq_sections(const MappedCode& code, ContentSource* cache);
/// Of the executable areas of a body, which maps `contents`.
bool may_have_rseq_sections(const std::vector<Area>& areas, const ForeignMemory& memory,
                            const HostedContents& contents, ContentSource& cache);

}  // namespace drover
