// All that home does for calls on files that are answered on the node.
#pragma once

#include "remote-syscall/home/ahead/look_ahead.h"
#include "remote-syscall/home/ahead/read_ahead.h"

namespace drover {

struct AheadService {
  /// All but `orders` outlive this.
  AheadService(const ForeignMemory& memory, HomeFiles& files, const SettledFiles& settled,
               OrderTable orders)
      : lookups(memory, files, settled, std::move(orders)), reads(memory.pid(), files, settled) {}

  HomeLookAhead lookups;
  HomeReadAhead reads;
  /// Something has been sent since the last CatchUp::is_last: P may be behind the program.
  bool is_in_use = false;
};

}  // namespace drover
