// Reads a body's memory as far as the program itself could.
#pragma once

#include "common/process/memory/foreign_memory.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class ProcessReader final : public MemoryReader {
 public:
  explicit ProcessReader(const ForeignMemory& memory) : memory_(memory) {}
  Result<std::size_t> read(ForeignAddress from, std::span<std::byte> into) override {
    return memory_.read_as_process(from, into);
  }

 private:
  const ForeignMemory& memory_;
};

}  // namespace drover
