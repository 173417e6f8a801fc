#include "common/cpu/cpuid_table.h"

#include <cpuid.h>
#include <sched.h>

#include <algorithm>

#include "common/cpu/pinned_thread.h"

namespace drover {
namespace {

CpuidAnswer ask_cpuid(std::uint32_t leaf, std::uint32_t subleaf) {
  CpuidAnswer answer;
  __cpuid_count(leaf, subleaf, answer.eax, answer.ebx, answer.ecx, answer.edx);
  return answer;
}

}  // namespace

const CpuidTable& CpuidTable::own() {
  static const CpuidTable table = ask_cpu();
  return table;
}

CpuidTable CpuidTable::ask_cpu() {
  constexpr std::uint32_t kMostLeaves = 0x40;  // of one range
  constexpr std::uint32_t kNoSuchLeaf = 0x3fff'ffff;
  const PinnedThread pinned(::sched_getcpu());
  CpuidTable table;
  for (const std::uint32_t first : {0x0U, 0x4000'0000U, 0x4000'0100U, 0x8000'0000U}) {
    const std::uint32_t last = std::max(first, ask_cpuid(first, 0).eax);
    const bool is_range = last - first < 0x100;
    for (std::uint32_t i = 0; i <= (is_range ? std::min(last - first, kMostLeaves) : 0); ++i)
      table.add_leaf(first + i);
  }
  table.entries_.push_back({kOthers, kOthers, ask_cpuid(kNoSuchLeaf, 0)});
  return table;
}

// Under a hypervisor each question takes microseconds: subleaves are asked for only where they are.
void CpuidTable::add_leaf(std::uint32_t leaf) {
  constexpr std::uint32_t kStateLeaf = 0xD;
  constexpr std::uint32_t kNoSuchSubleaf = 63;
  const CpuidAnswer others = ask_cpuid(leaf, kNoSuchSubleaf);
  if (ask_cpuid(leaf, 0) != others || ask_cpuid(leaf, 1) != others) {
    const std::uint32_t subleaves = leaf == kStateLeaf ? kNoSuchSubleaf : 12;
    for (std::uint32_t subleaf = 0; subleaf < subleaves; ++subleaf)
      if (const CpuidAnswer answer = ask_cpuid(leaf, subleaf); answer != others)
        entries_.push_back({leaf, subleaf, answer});
  }
  entries_.push_back({leaf, kOthers, others});
}

CpuidAnswer CpuidTable::answer(std::uint32_t leaf, std::uint32_t subleaf) const {
  const auto found = std::ranges::find_if(entries_, [&](const Entry& entry) {
    return (entry.leaf == leaf || entry.leaf == kOthers) &&
           (entry.subleaf == subleaf || entry.subleaf == kOthers);
  });
  return found == entries_.end() ? CpuidAnswer{} : found->answer;
}

Bytes CpuidTable::encode() const {
  WireWriter w;
  w.number(static_cast<std::uint32_t>(entries_.size()));
  for (const Entry& entry : entries_) w.record(entry);
  return w.take();
}

Result<CpuidTable> CpuidTable::decode(ByteView data) {
  WireReader r(data);
  const std::uint32_t count = r.count(sizeof(Entry));
  if (count > kMostEntries) return malformed("CPUID table: too many entries");
  CpuidTable table;
  for (std::uint32_t i = 0; i < count; ++i) table.entries_.push_back(r.record<Entry>());
  DROVER_CHECK(r.finish("CPUID table"));
  return table;
}

}  // namespace drover
