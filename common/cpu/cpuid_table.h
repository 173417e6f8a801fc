// All that CPUID answers on one CPU of a machine, so that another machine can answer in its place.
#pragma once

#include <cstdint>
#include <vector>

#include "common/result.h"
#include "common/wire.h"

namespace drover {

struct CpuidAnswer {
  std::uint32_t eax = 0;
  std::uint32_t ebx = 0;
  std::uint32_t ecx = 0;
  std::uint32_t edx = 0;

  bool operator==(const CpuidAnswer&) const = default;
};

class CpuidTable {
 public:
  /// A machine has about a hundred.
  static constexpr std::size_t kMostEntries = 2048;

  /// This machine's: the basic, the hypervisor's and the extended leaves (Intel SDM vol. 2A
  /// "CPUID"). Any other leaf gets the answer of one that does not exist.
  static const CpuidTable& own();

  CpuidAnswer answer(std::uint32_t leaf, std::uint32_t subleaf) const;

  Bytes encode() const;
  static Result<CpuidTable> decode(ByteView data);

 private:
  /// In place of a leaf or subleaf: all that have no entry of their own.
  static constexpr std::uint32_t kOthers = ~0U;
  struct Entry {
    std::uint32_t leaf = 0;
    std::uint32_t subleaf = 0;
    CpuidAnswer answer;
  };

  static CpuidTable ask_cpu();
  void add_leaf(std::uint32_t leaf);

  std::vector<Entry> entries_;  // the first that fits counts
};

}  // namespace drover
