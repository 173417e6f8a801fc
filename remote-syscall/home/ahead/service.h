// All that home does for calls on files that are answered on the node.
#pragma once

#include "remote-syscall/home/ahead/look_ahead.h"
#include "remote-syscall/home/ahead/outputs.h"
#include "remote-syscall/home/ahead/read_ahead.h"

namespace drover {

struct AheadService {
  /// All but `orders` outlive this.
  AheadService(const ForeignMemory& memory, HomeFiles& files, const SettledFiles& settled,
               OrderTable orders)
      : lookups(memory, files, settled, std::move(orders)),
        reads(memory.pid(), files, settled),
        outputs(memory, files) {}

  /// P is making calls for it, which may take long.
  bool is_waiting() const { return lookups.is_waiting() || outputs.is_waiting(); }

  HomeLookAhead lookups;
  HomeReadAhead reads;
  HomeOutputs outputs;
  /// Something has been sent since the last CatchUp::is_last: P may be behind the program.
  bool is_in_use = false;
};

}  // namespace drover
