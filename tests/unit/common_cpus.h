// CPUs that people have. The registers of CPUID are those of the dumps that InstLatx64 publishes
// (github.com/InstLatx64/InstLatx64), and for the virtual one those of QEMU's model qemu64 with
// what Proxmox VE adds for its default, x86-64-v2-AES.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>

#include "common/cpu/profile.h"

namespace drover {

struct CpuidDump {
  /// 1.ecx 1.edx 7.ebx 7.ecx 7.edx 7.1.eax D.1.eax 80000001.ecx 80000001.edx 80000008.ebx D.eax
  std::array<std::uint32_t, 11> words;
  /// Under Linux 6.17 and later: Intel's since Ivy Bridge, AMD's since Zen 4.
  bool traps_cpuid;
};

/// As under Linux, which enables all state, protection keys and FSGSBASE if they are there.
inline CpuProfile profile_of(const CpuidDump& dump) {
  const auto& w = dump.words;
  const std::uint32_t keys = (w[3] & 8) << 1;
  const std::uint32_t fsgsbase = (w[2] & 1) << 1;
  const CpuFeatures features = CpuFeatures::of({{1, 0, 2, w[0]},
                                                {1, 0, 3, w[1]},
                                                {7, 0, 1, w[2]},
                                                {7, 0, 2, w[3] | keys},
                                                {7, 0, 3, w[4]},
                                                {7, 1, 0, w[5]},
                                                {0xD, 1, 0, w[6]},
                                                {0x8000'0001, 0, 2, w[7]},
                                                {0x8000'0001, 0, 3, w[8]},
                                                {0x8000'0008, 0, 1, w[9]},
                                                {kXcr0Leaf, 0, 0, w[10] & ~(keys ? 0 : 0x200U)},
                                                {kHwcap2Leaf, 0, 0, fsgsbase}});
  CpuProfile cpu{features - features.unknown(), (w[10] & 8) != 0, dump.traps_cpuid,
                 /*counts_zeros=*/true};
  cpu.packs_avx512 = features.contains(CpuFeatures("avx512f sse4a"));  // AMD's
  return cpu;
}

inline const std::map<std::string, CpuProfile>& common_cpus() {
  // clang-format off
  static const std::map<std::string, CpuProfile> cpus = {
    {"haswell", profile_of({{0x7ffafbff, 0xbfebfbff, 0x27ab, 0, 0, 0, 1, 0x21, 0x2c100000, 0, 7}, true})},
    {"skylake", profile_of({{0x7ffafbff, 0xbfebfbff, 0x29c67af, 0, 0, 0, 0xf, 0x121, 0x2c100000, 0, 0x1f}, true})},
    {"alder-lake", profile_of({{0x7ffafbbf, 0xbfebfbff, 0x239c27eb, 0x98c007ac, 0xfc18c410, 0x400810, 0xf, 0x121, 0x2c100000, 0, 0x207}, true})},
    // The dump is of an N95, the same chip.
    {"n100", profile_of({{0x7ffafbbf, 0xbfebfbff, 0x239ca7eb, 0x98c007ac, 0xfc184410, 0x810, 0xf, 0x121, 0x2c100000, 0, 0x207}, true})},
    {"cascade-lake", profile_of({{0x7ffefbff, 0xbfebfbff, 0xd39ffffb, 0x808, 0xbc000400, 0, 0xf, 0x121, 0x2c100000, 0, 0x2ff}, true})},
    {"zen2", profile_of({{0x7ed8320b, 0x178bfbff, 0x219c91a9, 0x400004, 0, 0, 0xf, 0x75c237ff, 0x2fd3fbff, 0x10eb757, 0x207}, false})},
    {"zen3", profile_of({{0x7ed8320b, 0x178bfbff, 0x219c97a9, 0x40068c, 0x10, 0, 0xf, 0x75c237ff, 0x2fd3fbff, 0x111ef657, 0x207}, false})},
    {"zen4", profile_of({{0x7ef8320b, 0x178bfbff, 0xf1bf97a9, 0x405fce, 0x10000010, 0x20, 0xf, 0x75c237ff, 0x2fd3fbff, 0x191ef257, 0x2e7}, true})},
    {"vm", profile_of({{0x82b82201, 0x078bfbfd, 0, 0, 0, 0, 0, 1, 0x20100800, 0, 0}, false})}};
  // clang-format on
  return cpus;
}

inline const CpuProfile& cpu(const std::string& name) { return common_cpus().at(name); }

}  // namespace drover
