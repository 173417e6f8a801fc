// What a program may have found out about the CPU and taken for granted.
#pragma once

#include <bitset>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/wire.h"

namespace drover {

/// The user-visible feature bits of one CPUID register, or of one of two words beside CPUID:
/// XCR0 (leaf kXcr0Leaf) and AT_HWCAP2 (leaf kHwcap2Leaf).
struct CpuWord {
  std::uint32_t leaf = 0;
  std::uint32_t subleaf = 0;
  std::uint32_t reg = 0;  ///< 0 to 3: eax, ebx, ecx, edx
  std::uint32_t bits = 0;

  bool operator==(const CpuWord&) const = default;
};

inline constexpr std::uint32_t kXcr0Leaf = 0xffff'0001;
inline constexpr std::uint32_t kHwcap2Leaf = 0xffff'0002;

/// The components of extended state that the kernel has switched on (XCR0); none without XSAVE.
std::uint64_t enabled_state_components();

/// The feature words of this machine. Bits that only a kernel can use, and what differs from
/// CPU to CPU of one machine (APIC ids), are left out. Intel SDM vol. 2A "CPUID", AMD APM vol. 3.
std::vector<CpuWord> own_cpu_features();

/// A set of them. `names` are separated by blanks, and are those of /proc/cpuinfo where it has one;
/// an unknown name is a programming error, and throws.
class CpuFeatures {
 public:
  static constexpr std::size_t kMostBytes = 32;

  CpuFeatures() = default;
  explicit CpuFeatures(std::string_view names);
  /// Bits that this version has no name for make one more feature, which no machine has.
  static CpuFeatures of(const std::vector<CpuWord>& words);
  /// All whose names begin so.
  static CpuFeatures with_prefix(std::string_view prefix);

  bool empty() const { return bits_.none(); }
  bool contains(const CpuFeatures& others) const { return (others - *this).empty(); }
  bool has_any(std::string_view names) const { return !(*this & CpuFeatures(names)).empty(); }
  /// Those that this version has no name for.
  CpuFeatures unknown() const { return *this - with_prefix(""); }
  /// Their bits in one register of CPUID.
  std::uint32_t bits_in(std::uint32_t leaf, std::uint32_t subleaf, std::uint32_t reg) const;
  /// "fma, avx2 and 3 more"
  std::string in_words() const;

  CpuFeatures operator&(const CpuFeatures& other) const { return with(bits_ & other.bits_); }
  CpuFeatures operator|(const CpuFeatures& other) const { return with(bits_ | other.bits_); }
  CpuFeatures operator-(const CpuFeatures& other) const { return with(bits_ & ~other.bits_); }
  bool operator==(const CpuFeatures&) const = default;

  /// A bit for each, without zeros at the end.
  Bytes encode() const;
  /// Ignores what is beyond kMostBytes.
  static CpuFeatures decode(ByteView data);

 private:
  using Bits = std::bitset<8 * kMostBytes>;
  static CpuFeatures with(const Bits& bits) {
    CpuFeatures features;
    features.bits_ = bits;
    return features;
  }

  Bits bits_;
};

/// Those that make no instruction valid or invalid for a program: hints about speed, prefixes and
/// prefetches that other CPUs ignore, and what is the kernel's. The instructions of MPX do nothing
/// unless a program enables them, and those of mmxext are part of SSE.
const CpuFeatures& harmless_cpu_features();

}  // namespace drover
