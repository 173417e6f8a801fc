// Transparent huge pages (the kernel's admin-guide/mm/transhuge.rst).
#pragma once

#include <cstdint>

namespace drover {

inline constexpr std::uint64_t kHugePageSize = 2 << 20;

}  // namespace drover
