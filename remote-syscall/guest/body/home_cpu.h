// How the CPU of a body's home differs from this node's.
#pragma once

#include <optional>

#include "common/cpu/cpuid_table.h"
#include "common/process/threads/extended_state.h"

namespace drover {

struct HomeCpu {
  StateFormat format = StateFormat::own();
  /// If there is one, CPUID faults in the body, and is answered from it.
  std::optional<CpuidTable> cpuid;
  bool has_more = false;   ///< instructions, which fault here
  bool is_hidden = false;  ///< it is another one, but CPUID tells of this node's
};

}  // namespace drover
